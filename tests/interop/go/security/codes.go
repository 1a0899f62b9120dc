package main

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var bareKey = regexp.MustCompile(`([{,]\s*)(\w+):`)

// parseRequest builds a request from JSON with the field names of kmsg. The keys need no quotes.
func parseRequest(key kmsg.Key, version int16, body string) kmsg.Request {
	request := key.Request()
	decoder := json.NewDecoder(strings.NewReader(bareKey.ReplaceAllString(body, `$1"$2":`)))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(request); err != nil {
		panic(fmt.Sprint(key.Name(), body, err))
	}
	request.SetVersion(version)
	return request
}

// visit calls the function for each field of a message, at any depth.
func visit(value reflect.Value, field func(name string, value reflect.Value)) {
	switch value = reflect.Indirect(value); value.Kind() {
	case reflect.Struct:
		for at := range value.NumField() {
			field(value.Type().Field(at).Name, value.Field(at))
			visit(value.Field(at), field)
		}
	case reflect.Slice:
		for at := 0; at < value.Len() && value.Type().Elem().Kind() == reflect.Struct; at++ {
			visit(value.Index(at), field)
		}
	}
}

func errorCodes(response kmsg.Response) (codes []int16) {
	visit(reflect.ValueOf(response), func(name string, value reflect.Value) {
		if name == "ErrorCode" {
			codes = append(codes, int16(value.Int()))
		}
	})
	return codes
}

// summarize returns the error codes of a response from the outside in, and the values of the field `shown`.
func summarize(response kmsg.Response, shown string) string {
	var names, values []string
	for _, code := range errorCodes(response) {
		if code == 0 {
			names = append(names, "NONE")
		} else {
			names = append(names, kerr.TypedErrorForCode(code).Message)
		}
	}
	// A leading NONE shows at which depth the error is. A trailing NONE adds nothing.
	for len(names) > 0 && names[len(names)-1] == "NONE" {
		names = names[:len(names)-1]
	}
	if len(names) == 0 {
		names = []string{"NONE"}
	}
	if shown == "" {
		return strings.Join(names, ",")
	}
	visit(reflect.ValueOf(response), func(name string, value reflect.Value) {
		if value = reflect.Indirect(value); name == shown && value.IsValid() {
			values = append(values, fmt.Sprint(value))
		}
	})
	slices.Sort(values)
	return fmt.Sprintf("%s %v", strings.Join(names, ","), slices.Compact(values))
}

// A situation is a user and its ACLs, each written as `PERMISSION OPERATION TYPE NAME`.
type situation struct {
	name, user string
	acls       []string
}

// situations returns the situations of the request. A denial shows that the broker checks exactly that operation.
func (r apiRequest) situations() []situation {
	all := []situation{{name: "before authentication"}, {name: "without rights", user: "guest"}}
	if r.needs == "" {
		return all
	}
	user := strings.NewReplacer(", ", ".", " ", ".").Replace
	needed := situation{name: "with the needed ACLs", user: user("only " + r.needs)}
	var denials []situation
	for right := range strings.SplitSeq(r.needs, ", ") {
		needed.acls = append(needed.acls, "ALLOW "+right)
		denials = append(denials, situation{"denied only " + right, user("not " + right), []string{
			"DENY " + right, "ALLOW ALL TOPIC *", "ALLOW ALL GROUP *", "ALLOW ALL TRANSACTIONAL_ID *",
			"ALLOW ALL CLUSTER",
		}})
	}
	return append(append(all, needed), denials...)
}

// users returns one situation for each user.
func users() (distinct []situation) {
	for _, request := range apiRequests {
		for _, one := range request.situations()[1:] {
			if !slices.ContainsFunc(distinct, func(other situation) bool { return other.user == one.user }) {
				distinct = append(distinct, one)
			}
		}
	}
	return distinct
}

// loginName returns a name that is valid as a JAAS option.
func loginName(user string) string {
	return strings.NewReplacer(".", "_", "-", "_").Replace(strings.ToLower(user))
}

func printUsers() {
	for _, one := range users() {
		fmt.Printf(` user_%[1]s="%[1]s-secret"`, loginName(one.user))
	}
}

func printVersions(address string) {
	c := must(login{address: address}.connect())
	for _, api := range must(c.succeed(&kmsg.ApiVersionsRequest{})).(*kmsg.ApiVersionsResponse).ApiKeys {
		if api.ApiKey == kmsg.Produce.Int16() {
			api.MinVersion = 3 // Brokers advertise the versions 0 to 2, but do not serve them (KAFKA-18659).
		}
		fmt.Println(api.ApiKey, api.MinVersion, api.MaxVersion)
	}
}

// A fixture is the super user's connection, and the values of the variables in the requests.
type fixture struct {
	*connection
	variables map[string]string
}

func (f *fixture) request(key kmsg.Key, version int16, body string) kmsg.Request {
	return parseRequest(key, version, os.Expand(body, func(name string) string { return f.variables[name] }))
}

// do repeats a request of the super user until it succeeds.
func (f *fixture) do(key kmsg.Key, version int16, body string) (response kmsg.Response) {
	err := retry(func() (err error) {
		response, err = f.succeed(f.request(key, version, body))
		return err
	})
	if err != nil {
		panic(fmt.Sprint(key.Name(), body, err))
	}
	return response
}

// ensureTopic creates a topic unless it exists, and sets the variable to its id.
func (f *fixture) ensureTopic(name, variable string) {
	create := `{Topics: [{Topic: "` + name + `", NumPartitions: 1, ReplicationFactor: 1}]}`
	if _, err := f.succeed(f.request(kmsg.CreateTopics, 7, create)); !errors.Is(err, kerr.TopicAlreadyExists) {
		check(err)
	}
	f.do(kmsg.ListOffsets, 7, `{Topics: [{Topic: "`+name+`", `+latestOffset+`}]}`)
	metadata := f.do(kmsg.Metadata, 12, `{Topics: [{Topic: "`+name+`"}]}`).(*kmsg.MetadataResponse)
	f.variables[variable] = string(must(json.Marshal(metadata.Topics[0].TopicID)))
}

func (f *fixture) ensureDeletableTopic() {
	// The broker applies the previous deletion before it applies this later change.
	f.variables["serial"] += "i"
	f.do(kmsg.CreateACLs, 3, `{Creations: [`+aclJSON("marker$serial", "ALLOW READ GROUP marker")+`]}`)
	check(f.awaitACLs("marker"+f.variables["serial"], 1))
	f.ensureTopic("deleted", "deletedID")
}

func (f *fixture) commitOffset(group string) {
	f.do(kmsg.OffsetCommit, 8, `{Group: "`+group+`", Topics: [{Topic: "t", Partitions: [{LeaderEpoch: -1}]}]}`)
}

func (f *fixture) initProducer() {
	producer := f.do(kmsg.InitProducerID, 4, initTransactions).(*kmsg.InitProducerIDResponse)
	f.variables["producer"] = fmt.Sprintf(`ProducerID: %d, ProducerEpoch: %d`, producer.ProducerID,
		producer.ProducerEpoch)
	batch := recordBatch([]byte("value"), producer.ProducerID, producer.ProducerEpoch)
	f.variables["transactionalBatch"] = base64.StdEncoding.EncodeToString(batch)
}

func (f *fixture) beginTransaction() {
	f.initProducer()
	f.do(kmsg.AddPartitionsToTxn, 3, `{TransactionalID: "x", $producer, `+partitionZero+`}`)
}

func (f *fixture) addOffsets() {
	f.initProducer()
	f.do(kmsg.AddOffsetsToTxn, 3, `{TransactionalID: "x", $producer, Group: "g"}`)
}

func (f *fixture) joinConsumerGroup() {
	check(retry(func() error {
		response := f.do(kmsg.ConsumerGroupHeartbeat, 1, joinConsumerGroup).(*kmsg.ConsumerGroupHeartbeatResponse)
		if response.Assignment == nil || len(response.Assignment.Topics) == 0 {
			return errors.New("the member has no assignment")
		}
		return nil
	}))
}

func (f *fixture) joinShareGroup() {
	check(retry(func() error {
		response := f.do(kmsg.ShareGroupHeartbeat, 1, joinShareGroup).(*kmsg.ShareGroupHeartbeatResponse)
		if response.Assignment == nil || len(response.Assignment.TopicPartitions) == 0 {
			return errors.New("the member has no assignment")
		}
		return nil
	}))
}

// acquireRecord opens a share session, and sets the variable `held` to an offset that its member holds.
func (f *fixture) acquireRecord() {
	check(retry(func() error {
		f.do(kmsg.Produce, 9, produceBatch)
		response := f.do(kmsg.ShareFetch, 2, `{GroupID: "s", MemberID: "m", MaxWaitMillis: 500, MaxRecords: 1,
			BatchSize: 1, Topics: [{TopicID: $topicID, Partitions: [{}]}]}`).(*kmsg.ShareFetchResponse)
		if len(response.Topics) == 0 || len(response.Topics[0].Partitions[0].AcquiredRecords) == 0 {
			return errors.New("the member has acquired no record")
		}
		f.variables["held"] = fmt.Sprint(response.Topics[0].Partitions[0].AcquiredRecords[0].FirstOffset)
		return nil
	}))
}

func aclJSON(user, acl string) string {
	fields := append(strings.Fields(acl), "kafka-cluster")
	return fmt.Sprintf(`{Principal: "User:%s", Host: "*", PermissionType: %q, Operation: %q, ResourceType: %q,
		ResourceName: %q, ResourcePatternType: "LITERAL"}`, user, fields[0], fields[1], fields[2], fields[3])
}

func newFixture(address string) *fixture {
	f := &fixture{must(plainLogin(address, "admin").connect()), map[string]string{}}
	f.variables["batch"] = base64.StdEncoding.EncodeToString(recordBatch([]byte("value"), -1, -1))
	for _, one := range users()[1:] {
		var creations []string
		for _, acl := range one.acls {
			creations = append(creations, aclJSON(loginName(one.user), acl))
		}
		f.do(kmsg.CreateACLs, 3, `{Creations: [`+strings.Join(creations, ",")+`]}`)
	}
	f.ensureTopic("t", "topicID") // The broker applies the ACLs before it applies the topic.
	f.do(kmsg.FindCoordinator, 3, `{CoordinatorKey: "g"}`)
	f.do(kmsg.FindCoordinator, 3, `{CoordinatorKey: "x", CoordinatorType: 1}`)
	f.do(kmsg.FindCoordinator, 6, findShareCoordinator)
	f.commitOffset("g")
	f.initProducer()
	logDirs := f.do(kmsg.DescribeLogDirs, 4, `{}`).(*kmsg.DescribeLogDirsResponse)
	f.variables["logDir"] = logDirs.Dirs[0].Dir
	return f
}

// outcome sends the request in each version, and merges consecutive versions that have the same result.
func (f *fixture) outcome(address string, r apiRequest, user string, first, last int16) string {
	as := login{address: address}
	if user != "" {
		as = plainLogin(address, loginName(user))
	}
	var c *connection
	var merged []string
	previous := ""
	for version := first; version <= last; version++ {
		if r.prepare != nil && (user != "" || version == first) {
			r.prepare(f)
		}
		if c == nil {
			c = must(as.connect())
		}
		response, err := c.send(f.request(r.key, version, r.body))
		result := "closed"
		if err == nil {
			result = summarize(response, r.shown)
		} else if !isClosed(err) {
			result = "invalid response: " + err.Error()
		}
		// A SASL request may change the state of the connection.
		isSASL := r.key == kmsg.SASLHandshake || r.key == kmsg.SASLAuthenticate
		if err != nil || user == "" || version == last || isSASL {
			c.Close()
			c = nil
		}
		if result != previous {
			merged = append(merged, fmt.Sprintf("v%d+ %s", version, result))
		}
		previous = result
	}
	if len(merged) == 1 {
		return previous
	}
	return strings.Join(merged, "; ")
}

// printCodes prints `REQUEST|SITUATION|RESULT` for the APIs in a file that printVersions wrote.
func printCodes(address, versions string) {
	f := newFixture(address)
	for line := range strings.Lines(string(must(os.ReadFile(versions)))) {
		var key, first, last int16
		must(fmt.Sscan(line, &key, &first, &last))
		isCovered := false
		for _, r := range apiRequests {
			if r.key.Int16() != key {
				continue
			}
			isCovered = true
			name, from, to := strings.TrimSpace(r.key.Name()+" "+r.variant), max(first, r.since), last
			if r.until > 0 {
				to = min(to, r.until)
			}
			if to > r.key.Request().MaxVersion() {
				panic(fmt.Sprintf("kmsg does not support version %d of %s", to, name))
			}
			for _, one := range r.situations() {
				fmt.Printf("%s|%s|%s\n", name, one.name, f.outcome(address, r, one.user, from, to))
			}
		}
		if !isCovered {
			panic(fmt.Sprintf("requests.go has no request for API key %d", key))
		}
	}
}
