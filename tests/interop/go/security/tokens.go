package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"time"
)

type jsonObject = map[string]any

// writeTokens acts as an identity provider. Each invalid token differs from a valid one in one respect.
func writeTokens(dir string) {
	encode := base64.RawURLEncoding.EncodeToString
	rsaKey, unknownKey := must(rsa.GenerateKey(rand.Reader, 2048)), must(rsa.GenerateKey(rand.Reader, 2048))
	ecKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	point := must(ecKey.PublicKey.Bytes())
	keys := jsonObject{"keys": []jsonObject{
		{"kid": "rsa", "kty": "RSA", "use": "sig", "alg": "RS256", "n": encode(rsaKey.N.Bytes()), "e": "AQAB"},
		{"kid": "ec", "kty": "EC", "use": "sig", "crv": "P-256", "x": encode(point[1:33]), "y": encode(point[33:])},
	}}
	check(os.MkdirAll(filepath.Join(dir, "public"), 0o755))
	check(os.WriteFile(filepath.Join(dir, "public", "jwks.json"), must(json.Marshal(keys)), 0o644))

	now := time.Now().Unix()
	write := func(name, algorithm string, key *rsa.PrivateKey, changes jsonObject) {
		header := jsonObject{"typ": "JWT", "alg": algorithm, "kid": "rsa"}
		if algorithm == "ES256" {
			header["kid"] = "ec"
		}
		claims := jsonObject{
			"sub": "alice", "iss": "https://issuer.example", "aud": "kafka", "iat": now - 7200, "exp": now + 86400,
		}
		maps.Copy(claims, changes)
		signed := encode(must(json.Marshal(header))) + "." + encode(must(json.Marshal(claims)))
		digest := sha256.Sum256([]byte(signed))
		var signature []byte
		switch algorithm {
		case "RS256":
			signature = must(rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:]))
		case "ES256":
			r, s, err := ecdsa.Sign(rand.Reader, ecKey, digest[:])
			check(err)
			signature = append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)
		}
		check(os.WriteFile(filepath.Join(dir, name+".jwt"), []byte(signed+"."+encode(signature)), 0o600))
	}
	write("rs256", "RS256", rsaKey, nil)
	write("es256", "ES256", nil, jsonObject{"aud": []string{"other", "kafka"}})
	write("expired", "RS256", rsaKey, jsonObject{"exp": now - 3600})
	write("wrong-audience", "RS256", rsaKey, jsonObject{"aud": "other"})
	write("wrong-issuer", "RS256", rsaKey, jsonObject{"iss": "https://other.example"})
	write("wrong-signature", "RS256", unknownKey, nil)
	write("alg-none", "none", nil, nil)
}
