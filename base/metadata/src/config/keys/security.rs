//! Pure. The broker keys for TLS, SASL, authorization, client quotas and connection rates.

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};
use std::time::Duration;

const PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
const CALLBACK_HANDLERS: &[&str] = &[
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
];

keys! { KEYS in BrokerScope
    internal honoured "allow.everyone.if.no.acl.found" as ALLOW_EVERYONE_IF_NO_ACL_FOUND: bool,
        Boolean, Some("false"), Any,
        "Whether the authorizer allows every request for a resource that has no ACL.";
    public honoured "connection.failed.authentication.delay.ms" as CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: Duration,
        Int, Some("100"), AtLeast(0),
        "The time for which the response to a failed authentication is delayed.";
    public honoured "connections.max.reauth.ms", Long, Some("0"), AtLeast(0),
        "The maximum lifetime of a SASL session, after which the client must authenticate again; 0 means no limit.";
    public honoured "controller.quota.window.num" as CONTROLLER_QUOTA_WINDOW_NUM: u64,
        Int, Some("11"), AtLeast(1),
        "The number of windows whose controller mutation quota a client may use at once.";
    public honoured "controller.quota.window.size.seconds" as CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS: u64,
        Int, Some("1"), AtLeast(1),
        "The length of each window of controller mutation quotas.";
    internal honoured "java.security.auth.login.config", Text, None, Any,
        "The path of a JAAS file. Kafka takes it from the Java system property of this name.";
    public honoured "max.connection.creation.rate" as MAX_CONNECTION_CREATION_RATE: i64,
        Int, Some("2147483647"), AtLeast(0),
        "The maximum number of connections that the broker accepts per second.";
    public honoured "max.connections.per.ip.overrides" as MAX_CONNECTIONS_PER_IP_OVERRIDES: String,
        Text, Some(""), Any,
        "Exceptions to max.connections.per.ip, as a comma-separated list of address:count. Host names have no effect.";
    public honoured "principal.builder.class", Class, Some(PRINCIPAL_BUILDER), BuiltIn(&[PRINCIPAL_BUILDER]),
        "The class that derives principals. Only the default is supported.";
    public honoured "quota.window.num" as QUOTA_WINDOW_NUM: u64,
        Int, Some("11"), AtLeast(1),
        "One more than the number of windows whose quota a client may use at once.";
    public honoured "quota.window.size.seconds" as QUOTA_WINDOW_SIZE_SECONDS: u64,
        Int, Some("1"), AtLeast(1),
        "The length of each window of client quotas.";
    public honoured "sasl.enabled.mechanisms", List, Some("GSSAPI"), Any,
        "The SASL mechanisms that clients may use: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER.";
    public honoured "sasl.jaas.config", Password, None, Any,
        "The users of SASL/PLAIN and this node's own login, in JAAS format.";
    public honoured "sasl.mechanism.controller.protocol" as SASL_MECHANISM_CONTROLLER_PROTOCOL: String,
        Text, Some("GSSAPI"), Any,
        "The SASL mechanism for connections to controllers: PLAIN or OAUTHBEARER.";
    public honoured "sasl.mechanism.inter.broker.protocol" as SASL_MECHANISM_INTER_BROKER_PROTOCOL: String,
        Text, Some("GSSAPI"), Any,
        "The SASL mechanism for communication between brokers.";
    public honoured "sasl.oauthbearer.client.credentials.client.id", Text, None, Any,
        "The client id with which this node requests its OAuth token.";
    public honoured "sasl.oauthbearer.client.credentials.client.secret", Password, None, Any,
        "The client secret with which this node requests its OAuth token.";
    public honoured "sasl.oauthbearer.clock.skew.seconds", Int, Some("30"), AtLeast(0),
        "The allowed difference between the clocks of this node and the OAuth provider.";
    public honoured "sasl.oauthbearer.expected.audience", List, None, Any,
        "The audiences of which an OAuth token must name one. Required for OAUTHBEARER.";
    public honoured "sasl.oauthbearer.expected.issuer", Text, None, Any,
        "The issuer that an OAuth token must name. Required for OAUTHBEARER.";
    public honoured "sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, Some("3600000"), AtLeast(0),
        "The interval at which the JWKS is requested again.";
    public honoured "sasl.oauthbearer.jwks.endpoint.url", Text, None, Any,
        "The https:, http: or file: URL of the JWKS that verifies OAuth tokens.";
    public honoured "sasl.oauthbearer.scope", Text, None, Any,
        "The scope with which this node requests its OAuth token.";
    public honoured "sasl.oauthbearer.sub.claim.name", Text, Some("sub"), Any,
        "The claim of an OAuth token that holds the user name.";
    public honoured "sasl.oauthbearer.token.endpoint.url", Text, None, Any,
        "The URL from which this node requests its OAuth token, or a file: URL of the token.";
    public honoured "sasl.server.callback.handler.class", Class, None, BuiltIn(CALLBACK_HANDLERS),
        "The class that verifies credentials. Only those of Kafka that gregor has built in are supported.";
    public honoured "sasl.server.max.receive.size", Int, Some("65536"), AtLeast(1024),
        "The maximum size of a request before authentication. Kafka's default is 524288.";
    public honoured "ssl.allow.dn.changes", Boolean, Some("false"), Any,
        "Whether a dynamic config, or a renewal between nodes, may switch to a certificate with another subject.";
    public honoured "ssl.allow.san.changes", Boolean, Some("false"), Any,
        "Whether a dynamic config may switch to a certificate that lacks some subject alternative names.";
    public honoured "ssl.cipher.suites", List, Some(""), Any,
        "Restricts the TLS cipher suites; empty means all that are supported.";
    public honoured "ssl.client.auth", Text, Some("none"), OneOfAnyCase(&["none", "requested", "required"]),
        "Whether clients must present a TLS certificate.";
    public honoured "ssl.enabled.protocols", List, Some("TLSv1.2,TLSv1.3"), Any,
        "The enabled TLS versions. Versions before 1.2 have no effect.";
    public honoured "ssl.endpoint.identification.algorithm", Text, Some("https"), Any,
        "If empty, this node does not check the host name in another node's certificate.";
    public honoured "ssl.key.password", Password, None, Any,
        "The password of the private key.";
    public honoured "ssl.keystore.certificate.chain", Password, None, Any,
        "The certificate chain, in PEM format.";
    public honoured "ssl.keystore.key", Password, None, Any,
        "The private key, in PEM format.";
    public honoured "ssl.keystore.location", Text, None, Any,
        "The path of the key store file, which is read again when it changes.";
    public honoured "ssl.keystore.password", Password, None, Any,
        "The password of the key store.";
    public honoured "ssl.keystore.type", Text, Some("JKS"), OneOfAnyCase(&["JKS", "PEM", "PKCS12"]),
        "The format of the key store. A file in another of these formats is read too.";
    public honoured "ssl.principal.mapping.rules", Text, Some("DEFAULT"), Any,
        "The rules that map a certificate's distinguished name to a principal.";
    public honoured "ssl.truststore.certificates", Password, None, Any,
        "The trusted certificates, in PEM format.";
    public honoured "ssl.truststore.location", Text, None, Any,
        "The path of the trust store file, which is read again when it changes.";
    public honoured "ssl.truststore.password", Password, None, Any,
        "The password of the trust store.";
    public honoured "ssl.truststore.type", Text, Some("JKS"), OneOfAnyCase(&["JKS", "PEM", "PKCS12"]),
        "The format of the trust store. A file in another of these formats is read too.";
    internal honoured "super.users" as SUPER_USERS: String,
        Text, Some(""), Any,
        "The principals that the authorizer always allows, separated by semicolons.";
}
