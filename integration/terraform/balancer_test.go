package terraform_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// decode fills a struct with the attributes of a resource.
func decode[T any](t *testing.T, r resource) (value T) {
	t.Helper()
	text, err := json.Marshal(r.Values)
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	if err != nil {
		t.Fatalf("%s: %v", r.Address, err)
	}
	return value
}

// targetGroup is the configuration of a target group.
type targetGroup struct {
	Port   int
	Checks []struct {
		Port, Path, Matcher string
		Interval, Timeout   time.Duration // in seconds
		Healthy             int           `json:"healthy_threshold"`
		Unhealthy           int           `json:"unhealthy_threshold"`
	} `json:"health_check"`
}

// balancer is the HTTPS listener of an Application Load Balancer, with round robin.
type balancer struct {
	host *host

	mu        sync.Mutex
	rules     []listenerRule // by priority
	fallback  string         // the group of the default action
	groups    map[string]targetGroup
	health    map[string]map[string]string // by group and address: initial, healthy or unhealthy
	functions map[string]http.Handler
	turns     map[string]int
}

func newBalancer(h *host) *balancer {
	return &balancer{
		host: h, groups: map[string]targetGroup{}, health: map[string]map[string]string{}, functions: map[string]http.Handler{}, turns: map[string]int{},
	}
}

// configure takes the rules and groups of a state.
func (b *balancer) configure(state []resource) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.host.t
	listener := find(t, state, "module.load_balancer.aws_lb_listener.https")
	b.rules, b.fallback = nil, listener.block("default_action")["target_group_arn"].(string)
	for _, r := range state {
		switch {
		case r.Type == "aws_lb_listener_rule" && r.text("listener_arn") == listener.text("arn"):
			b.rules = append(b.rules, decode[listenerRule](t, r))
		case r.Type == "aws_lb_target_group":
			b.groups[r.text("arn")] = decode[targetGroup](t, r)
		}
	}
	slices.SortFunc(b.rules, func(a, b listenerRule) int { return a.Priority - b.Priority })
}

func (b *balancer) registerFunction(group string, function http.Handler) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.functions[group] = function
}

func (b *balancer) register(group, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.health[group] == nil {
		b.health[group] = map[string]string{}
	}
	if b.health[group][address] == "" {
		b.health[group][address] = "initial"
		go b.watch(b.host.t.Context(), group, address)
	}
}

func (b *balancer) deregister(group, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.health[group], address)
}

// watch checks the health of a target while it is registered. A new target needs only one success.
func (b *balancer) watch(ctx context.Context, group, address string) {
	for passed, failed := 0, 0; ; {
		b.mu.Lock()
		check, state := b.groups[group].Checks[0], b.health[group][address]
		switch {
		case state == "":
		case passed >= check.Healthy, passed > 0 && state == "initial":
			b.health[group][address] = "healthy"
		case failed >= check.Unhealthy:
			b.health[group][address] = "unhealthy"
		}
		b.mu.Unlock()
		if state == "" || !harness.Sleep(ctx, check.Interval*time.Second) {
			return
		}
		client := http.Client{Transport: &http.Transport{DialContext: b.host.dial, DisableKeepAlives: true}, Timeout: check.Timeout * time.Second}
		response, err := client.Get("http://" + address + ":" + check.Port + check.Path)
		if err == nil && response.Body.Close() == nil && fmt.Sprint(response.StatusCode) == check.Matcher {
			passed, failed = passed+1, 0
		} else {
			passed, failed = 0, failed+1
		}
	}
}

// targets returns the health of a group's targets, by address.
func (b *balancer) targets(group string) map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.health[group])
}

func (b *balancer) await(group, address, state string) {
	b.host.t.Helper()
	harness.Until(b.host.t, address+" is "+state, func() bool { return b.targets(group)[address] == state })
}

// ServeHTTP implements http.Handler.
func (b *balancer) ServeHTTP(w http.ResponseWriter, r *http.Request) { b.route(r).ServeHTTP(w, r) }

func (b *balancer) route(r *http.Request) http.Handler {
	b.mu.Lock()
	defer b.mu.Unlock()
	group := b.fallback
	if i := slices.IndexFunc(b.rules, func(l listenerRule) bool { return l.fits(r) }); i >= 0 {
		group = b.rules[i].Action[0].Target
	}
	if function := b.functions[group]; function != nil {
		return function
	}
	all := slices.Sorted(maps.Keys(b.health[group]))
	if len(all) == 0 {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	}
	usable := slices.DeleteFunc(slices.Clone(all), func(address string) bool { return b.health[group][address] != "healthy" })
	if len(usable) == 0 { // the load balancer fails open
		usable = all
	}
	b.turns[group]++
	target := fmt.Sprint(usable[b.turns[group]%len(usable)], ":", b.groups[group].Port)
	return &httputil.ReverseProxy{
		Transport: b.host.transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", target
			r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
			r.SetXForwarded()
			r.Out.Header.Del("X-Forwarded-Host")
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
}
