package terraform_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/certificate"
)

// cloud runs what an applied state of the example production describes, and moto only records: the
// machines (fleet_test.go), an edge and the function (serverless_test.go), and the load balancer.
// Only its HTTP handlers may run outside the test's goroutine.
type cloud struct {
	t     *testing.T
	aws   *account
	state []resource
	roles map[string]*role // by name

	vpc         *host        // host of the bridge, the load balancer and the operator
	gateway     netip.Prefix // address of the vpc host
	lastAddress netip.Addr   // last address given to a task or a function
	// names holds the host names of the endpoint and of the function's URL, which resolve to the
	// gateway.
	names       []string
	certificate string // file, for those names
	trust       *tls.Config
	balancer    *balancer
	traces      xray
	stopEdge    func()
	events      chan func() // what Auto Scaling does later, in the test's goroutine

	mu          sync.Mutex
	instances   map[string]*instance // by node
	suspended   map[string]bool      // groups that launch nothing
	invocations []invocation
	collectors  map[string]*collector // by node, or "edge"
	functionURL http.Handler
}

// newCloud returns a cloud whose machines are booting. The test fails if a role is denied a call.
func newCloud(t *testing.T, aws *account, state []resource) *cloud {
	needHosts(t)
	c := &cloud{
		t: t, aws: aws, state: state, roles: map[string]*role{}, vpc: newHost(t, "vpc"), events: make(chan func(), 64), stopEdge: func() {},
		instances: map[string]*instance{}, suspended: map[string]bool{}, collectors: map[string]*collector{},
	}
	t.Cleanup(func() {
		for name, role := range c.roles {
			if denied := role.made(false); len(denied) > 0 {
				t.Errorf("the role %s does not allow %q", name, denied)
			}
		}
	})
	c.lastAddress = netip.MustParsePrefix(c.find("module.network.aws_subnet.this[0]").text("cidr_block")).Addr()
	c.gateway = netip.PrefixFrom(c.freeAddress(), netip.MustParsePrefix(c.find("module.network.aws_vpc.this").text("cidr_block")).Bits())
	c.vpc.run(`ip link add name vpc address 02:00:00:00:00:01 up type bridge; ip address add "$1" dev vpc`, c.gateway.String())
	c.serveHTTPS()
	c.connect(c.vpc, c)
	c.update(state)
	return c
}

func (c *cloud) find(address string) resource {
	c.t.Helper()
	return find(c.t, c.state, address)
}

func (c *cloud) freeAddress() netip.Addr {
	for {
		c.lastAddress = c.lastAddress.Next()
		if !slices.ContainsFunc(c.state, func(r resource) bool { return r.text("private_ip") == c.lastAddress.String() }) {
			return c.lastAddress
		}
	}
}

func (c *cloud) serveHTTPS() {
	function := strings.Trim(strings.TrimPrefix(c.find("module.lambda[0].aws_lambda_function_url.this").text("function_url"), "https:"), "/")
	c.names = []string{c.find("module.load_balancer.aws_route53_record.endpoint").text("name"), function}
	c.certificate, c.trust = certificate.Write(c.t, c.t.TempDir(), c.names...)
	pair, err := tls.LoadX509KeyPair(c.certificate, c.certificate)
	if err != nil {
		c.t.Fatal(err)
	}
	c.balancer = newBalancer(c.vpc)
	c.vpc.serve(":443", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var front http.Handler = c.balancer
		if r.Host == function {
			c.mu.Lock()
			front = c.functionURL
			c.mu.Unlock()
		}
		front.ServeHTTP(w, r)
	}), pair)
}

// update follows an apply.
func (c *cloud) update(state []resource) {
	c.state = state
	c.balancer.configure(state)
	policies := map[string][]statement{}
	for _, r := range state {
		switch {
		case r.Type == "aws_iam_role_policy":
			policies[r.text("role")] = append(policies[r.text("role")], statements(c.t, r.text("policy"))...)
		case r.Type == "aws_lb_target_group_attachment" && !strings.HasPrefix(r.text("target_id"), "arn:"):
			c.balancer.register(r.text("target_group_arn"), r.text("target_id"))
		}
	}
	for name, all := range policies {
		c.role(name).setPolicies(all)
	}
	c.launch()
}

// role returns a role by its name or ARN.
func (c *cloud) role(name string) *role {
	name = name[strings.LastIndex(name, "/")+1:]
	if c.roles[name] == nil {
		c.roles[name] = &role{calls: map[string]bool{}}
	}
	return c.roles[name]
}

// addHost returns a host in the VPC, all of whose calls are made as a role.
func (c *cloud) addHost(name string, address netip.Addr, as *role) *host {
	h := newHost(c.t, name)
	c.vpc.plug(h, netip.PrefixFrom(address, c.gateway.Bits()))
	c.connect(h, as.guard(c))
	return h
}

// connect gives a host the public names, and AWS on its own loopback. Like an instance profile, it
// sets no region.
func (c *cloud) connect(h *host, aws http.Handler) {
	h.serve(strings.TrimPrefix(c.aws.url, "http://"), aws)
	h.run(`printf '127.0.0.1 localhost\n%s\n' "$1" >/etc/hosts; install -m 644 "$2" /etc/ssl/certs/ca-certificates.crt; install "$3" /usr/bin/aws`,
		c.gateway.Addr().String()+" "+strings.Join(c.names, " "), c.certificate, installed(c.t, "python/bin/aws"))
	h.env = append(h.env, "AWS_ENDPOINT_URL="+c.aws.url, "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test",
		"AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "HOME=/run", "PYTHONPATH="+installed(c.t, "python"))
}

// collect starts the collector of a host.
func (c *cloud) collect(h *host, as *role, configs ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.collectors[h.name] = startCollector(h, as, &c.traces, configs...)
}

// ServeHTTP answers the calls of AWS that depend on what runs, and leaves the others to the
// account.
func (c *cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch action := actionOf(r, peek(r)); {
	case r.URL.Path == "/TraceSegments":
		c.traces.ServeHTTP(w, r)
	case r.URL.Path == "/Traces":
		c.traces.batchGetTraces(w, r)
	case action == "SendCommand":
		c.sendCommand(w, r)
	case action == "GetCommandInvocation":
		c.getCommandInvocation(w, r)
	case action == "DescribeTargetHealth":
		var members string
		for address, state := range c.balancer.targets(formOf(r).Get("TargetGroupArn")) {
			members += "<member><Target><Id>" + address + "</Id></Target><TargetHealth><State>" + state + "</State></TargetHealth></member>"
		}
		writeResult(w, action, "<TargetHealthDescriptions>"+members+"</TargetHealthDescriptions>")
	case action == "TerminateInstanceInAutoScalingGroup":
		id := formOf(r).Get("InstanceId")
		c.events <- func() { c.terminate(id) }
		writeResult(w, action, "")
	case action == "CompleteLifecycleAction":
		writeResult(w, action, "")
	case action == "SuspendProcesses", action == "ResumeProcesses":
		c.suspend(formOf(r).Get("AutoScalingGroupName"), action == "SuspendProcesses")
		c.aws.ServeHTTP(w, r)
	case action == "GetMetricData": // scraping only now saves CPU time
		c.mu.Lock()
		for _, collector := range c.collectors {
			collector.scrape(r.Context(), c.aws)
		}
		c.mu.Unlock()
		fallthrough
	default:
		c.aws.ServeHTTP(w, r)
	}
}

func formOf(r *http.Request) url.Values {
	form, _ := url.ParseQuery(string(peek(r)))
	return form
}

func writeResult(w http.ResponseWriter, action, result string) {
	fmt.Fprintf(w, "<%[1]sResponse><%[1]sResult>%s</%[1]sResult></%[1]sResponse>", action, result)
}
