package gregortest

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Options describe a cluster. Tests with equal options share one. Under `gregor test -- go test`, the cluster of that
// command is used instead: the test fails if it contradicts an option, and Properties only cause a warning.
type Options struct {
	Nodes      int               // The default is 3.
	Racks      []string          // The racks over which the nodes are spread.
	Properties map[string]string // Properties of every node, such as "num.partitions".
	TLS        bool              // Whether clients connect with TLS.
	SASL       string            // "scram" or "plain", if clients must authenticate.
	// AdvertisedHost, such as "host.docker.internal", gives the brokers a second address, for containers. It is in
	// Cluster.Environment, as ADVERTISED_BOOTSTRAP_SERVERS. A host name opens it to other machines, unless
	// GREGOR_LISTEN_ADDRESS names one interface.
	AdvertisedHost string
	// AdvertisedPort also serves broker 1 on this port, and the others on the next ones, at AdvertisedHost or localhost.
	AdvertisedPort int
}

func (o Options) arguments() []string {
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	options := o.overrides()
	if len(o.Racks) > 0 {
		options = append(options, "--racks", strings.Join(o.Racks, ","))
	}
	if o.TLS {
		options = append(options, "--tls")
	}
	if o.SASL != "" {
		options = append(options, "--sasl", o.SASL)
	}
	if o.AdvertisedHost != "" {
		options = append(options, "--advertised-host", o.AdvertisedHost)
	}
	if o.AdvertisedPort != 0 {
		options = append(options, "--advertised-port", strconv.Itoa(o.AdvertisedPort))
	}
	return append([]string{"test", "--serve", "-n", strconv.Itoa(o.Nodes)}, options...)
}

func (o Options) overrides() (options []string) {
	for key, value := range o.Properties {
		options = append(options, "--override="+key+"="+value)
	}
	slices.Sort(options)
	return options
}

// unmet returns the options of `gregor test` with which a cluster was not started.
func (o Options) unmet(c *Cluster) (options []string) {
	// The variable lacks the brokers that tests have added.
	count := 1 + strings.Count(cmp.Or(os.Getenv("GREGOR_BOOTSTRAP"), c.BootstrapServers), ",")
	if o.Nodes != 0 && o.Nodes != count {
		options = append(options, "-n", strconv.Itoa(o.Nodes))
	}
	brokers := slices.DeleteFunc(slices.Clone(c.Nodes), func(node Node) bool { return node.Address == "" })
	for index, broker := range brokers {
		if len(o.Racks) > 0 && index < count && broker.Rack != o.Racks[index%len(o.Racks)] {
			options = append(options, "--racks", strings.Join(o.Racks, ","))
			break
		}
	}
	if o.TLS && !strings.HasSuffix(c.SecurityProtocol, "SSL") {
		options = append(options, "--tls")
	}
	properties, _ := os.ReadFile(c.ClientProperties)
	if o.SASL != "" && !strings.Contains(string(properties), "sasl.mechanism="+strings.ToUpper(o.SASL)) {
		options = append(options, "--sasl", o.SASL)
	}
	first, _, _ := strings.Cut(c.Environment["ADVERTISED_BOOTSTRAP_SERVERS"], ",")
	host, port, _ := net.SplitHostPort(first)
	if o.AdvertisedHost != "" && o.AdvertisedHost != host {
		options = append(options, "--advertised-host", o.AdvertisedHost)
	}
	if o.AdvertisedPort != 0 && strconv.Itoa(o.AdvertisedPort) != port {
		options = append(options, "--advertised-port", strconv.Itoa(o.AdvertisedPort))
	}
	return options
}

// Cluster holds the addresses of a cluster and the state of its nodes.
type Cluster struct {
	BootstrapServers string            `json:"bootstrap_servers"` // Comma-separated.
	HTTP             string            `json:"http"`              // The URL of the control API; with SASL, it has a password.
	Directory        string            `json:"directory"`         // The nodes' data and logs.
	Environment      map[string]string `json:"environment"`       // Variables for a service in another process.
	SecurityProtocol string            `json:"security_protocol"` // Such as "PLAINTEXT" or "SASL_SSL".
	// With TLS or SASL, the paths of files of key=value lines, for Java clients and for librdkafka.
	ClientProperties     string `json:"client_properties"`
	LibrdkafkaProperties string `json:"librdkafka_properties"`
	Nodes                []Node `json:"nodes"`
	// The path of the file that Kafka.SchemaRegistryURL reads.
	SchemaRegistryURLFile string `json:"schema_registry_url_file"`
}

// Node is a broker, a controller, or both.
type Node struct {
	ID      int    `json:"id"`
	Roles   string `json:"roles"` // "broker,controller", "broker" or "controller".
	Rack    string `json:"rack"`
	Address string `json:"address"` // The address for clients.
	PID     int    `json:"pid"`     // 0 if the node is down.
	State   string `json:"state"`   // "running", "paused", "isolated", "cut-from-clients" or "down".
}

// sharedCluster is a cluster that this process has started or attached to, or the reason why it could not.
type sharedCluster struct {
	Cluster
	err error
	// The cluster stops when this pipe closes. The reference keeps the garbage collector from closing it.
	stdin io.Closer
}

var (
	clustersMutex sync.Mutex
	clusters      = map[string]*sharedCluster{}
)

func clusterFor(options Options) *sharedCluster {
	clustersMutex.Lock()
	defer clustersMutex.Unlock()
	address, key := os.Getenv("GREGOR_HTTP"), strings.Join(options.arguments(), "\x00")
	if address != "" {
		// Any number of nodes then suits the default.
		key += "\x00" + strconv.Itoa(options.Nodes)
	}
	if clusters[key] == nil {
		cluster := &sharedCluster{}
		if address == "" {
			cluster.err = cluster.start(options.arguments())
		} else {
			cluster.err = cluster.attach(address, options)
		}
		clusters[key] = cluster
	}
	return clusters[key]
}

func (c *sharedCluster) attach(address string, options Options) error {
	if err := send(address, "GET", "/v1/cluster", nil, nil, &c.Cluster); err != nil {
		return fmt.Errorf("cannot attach to the cluster in GREGOR_HTTP: %w", err)
	}
	advice := func(words []string) string { return "pass `" + strings.Join(words, " ") + "` to `gregor test`" }
	if unmet := options.unmet(&c.Cluster); len(unmet) > 0 {
		return errors.New("the cluster in GREGOR_HTTP contradicts the options: " + advice(unmet))
	}
	if overrides := options.overrides(); len(overrides) > 0 {
		fmt.Fprintln(os.Stderr, "gregor: properties do not change the cluster in GREGOR_HTTP:", advice(overrides))
	}
	return nil
}

func (c *sharedCluster) start(arguments []string) error {
	program := os.Getenv("GREGOR")
	if program == "" {
		program = "gregor"
	}
	command := exec.Command(program, arguments...)
	// `go test` would wait for the cluster if that inherited the test's stderr.
	var stderr bytes.Buffer
	command.Stderr = &stderr
	command.WaitDelay = time.Second
	stdin, err := command.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return fmt.Errorf("cannot run %s: set GREGOR to the path of gregor, or add it to PATH (%w)", program, err)
	}
	defer time.AfterFunc(2*time.Minute, func() { _ = command.Process.Kill() }).Stop()
	line, _ := bufio.NewReader(stdout).ReadBytes('\n')
	if json.Unmarshal(line, &c.Cluster) != nil {
		stdin.Close()
		_ = command.Wait()
		return fmt.Errorf("`%s` did not start a cluster (%s): %s%s", command, command.ProcessState, line, &stderr)
	}
	c.stdin = stdin
	return nil
}

// lock waits until no other test holds the cluster. The lock is the UDP port one above the control API's
// port: it also excludes the tests of other processes, and the kernel releases it if a process is killed.
func (c *Cluster) lock(test string) (io.Closer, error) {
	port, err := strconv.Atoi(c.HTTP[strings.LastIndex(c.HTTP, ":")+1:])
	if err != nil {
		return nil, err
	}
	warning := time.AfterFunc(10*time.Second, func() {
		fmt.Fprintf(os.Stderr, "gregor: %s is waiting for another test to release the cluster (it holds UDP port %d); "+
			"if this does not end, a test may call t.Parallel after New\n", test, port+1)
	})
	defer warning.Stop()
	for {
		socket, err := net.ListenPacket("udp4", "127.0.0.1:"+strconv.Itoa(port+1))
		if !errors.Is(err, syscall.EADDRINUSE) {
			return socket, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Unlike http.DefaultTransport, this transport ignores the proxy variables.
var transport = &http.Transport{DisableKeepAlives: true}

// send calls the control API. It omits empty parameters, and body and result may be nil.
func send(address, method, path string, parameters map[string]string, body, result any) error {
	query := url.Values{}
	for name, value := range parameters {
		if value != "" {
			query.Set(name, value)
		}
	}
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequest(method, strings.TrimSuffix(address+path+"?"+query.Encode(), "?"), &content)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	// The API has timeouts of its own, which are shorter.
	wait, _ := strconv.Atoi(parameters["timeout_ms"])
	client := http.Client{Transport: transport, Timeout: 5*time.Minute + time.Duration(wait)*time.Millisecond}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		var failure struct{ Error string }
		_ = json.NewDecoder(response.Body).Decode(&failure)
		return fmt.Errorf("%s (%s %s: %d)", failure.Error, method, path, response.StatusCode)
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}
