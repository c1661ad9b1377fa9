package terraform_test

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
	"ursula/integration/lib/writers"
)

// rehearsal is a running deployment with its operator and its clients.
type rehearsal struct {
	*cloud
	w     *workspace
	token string
	load  *writers.Load
}

// rehearse starts a deployment, with these programs for the edge and the function. It returns once
// the edge is healthy.
func rehearse(t *testing.T, w *workspace, aws *account, state []resource, edge, function string) *rehearsal {
	r := &rehearsal{cloud: newCloud(t, aws, state), w: w}
	r.token, _, _ = strings.Cut(strings.TrimPrefix(aws.secret("ursula/tokens"), "# "), "\n")
	for _, m := range r.instances { // on a busy computer, one wait is too short for the whole start
		m.await("test -e /run/ursula-agent.pid")
	}
	r.instances["a"].await("test -e /run/ursula.pid")
	r.deployFunction(function)
	r.deployEdge(edge)

	terraform, err := exec.LookPath("terraform")
	if err != nil {
		t.Fatal(err)
	}
	r.vpc.run(`mkdir /run/bin; ln -s "$1" /run/bin/ursula; ln -s "$2" /run/bin/terraform`, os.Getenv(harness.BinaryVar), terraform)
	r.vpc.env = append(r.vpc.env, "AWS_REGION="+region, "CHECKPOINT_DISABLE=1", "PATH=/run/bin:"+systemPath)
	r.vpc.env = append(r.vpc.env, slices.DeleteFunc(slices.Clone(w.env), func(v string) bool { return !strings.HasPrefix(v, "TF_") })...)
	aws.query("sns", url.Values{
		"Action": {"Subscribe"}, "Protocol": {"email"}, "Endpoint": {"team@example.com"},
		"TopicArn": {state[slices.IndexFunc(state, func(r resource) bool { return r.Type == "aws_sns_topic" })].text("arn")},
	})
	return r
}

// drive starts two writers at the public URL. The rules send one to the edge, and the other, which
// poses as the function, to the nodes.
func (r *rehearsal) drive() {
	r.load = writers.Start(r.t, 200*time.Millisecond, []*wire.Client{r.client()}, []*wire.Client{r.client(wire.Field{Name: "Via", Value: "1.1 ursula-lambda"})})
	r.load.AwaitProgress()
}

// client returns a client of the public URL with the first token.
func (r *rehearsal) client(fields ...wire.Field) *wire.Client {
	transport := &http.Transport{
		TLSClientConfig: r.trust.Clone(), ResponseHeaderTimeout: 30 * time.Second,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return r.vpc.dial(ctx, network, r.gateway.Addr().String()+":443")
		},
	}
	return wire.Over("https://"+r.names[0], balanced{transport, append(fields, wire.Field{Name: "Authorization", Value: "Bearer " + r.token})})
}

// balanced adds fields to each request, and takes the load balancer's 502 for what it means: no
// answer.
type balanced struct {
	next   http.RoundTripper
	fields []wire.Field
}

func (b balanced) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for _, field := range b.fields {
		r.Header.Set(field.Name, field.Value)
	}
	response, err := b.next.RoundTrip(r)
	if err == nil && response.StatusCode == http.StatusBadGateway {
		response.Body.Close()
		return nil, errors.New(response.Status)
	}
	return response, err
}

// operate runs a script of the operator beside terraform/, while Auto Scaling does its work. It
// passes each line of the output to seen.
func (r *rehearsal) operate(script string, seen func(line string)) {
	r.t.Helper()
	cmd := r.vpc.command(`cd "$1" && timeout 20m bash -ec "$2" 2>&1`, r.w.top, script)
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(output); scanner.Scan(); {
			select {
			case lines <- scanner.Text():
			case <-r.t.Context().Done():
			}
		}
		err = cmd.Wait()
	}()
	for {
		select {
		case event := <-r.events:
			event()
		case line, more := <-lines:
			if !more && err != nil {
				r.t.Fatalf("%s: %v", script, err)
			} else if !more {
				return
			}
			r.t.Log(line)
			seen(line)
		}
	}
}

// flush saves the five minutes until the next checkpoint.
func (r *rehearsal) flush() {
	r.t.Helper()
	r.instances["a"].await(`ursula ctl backup create "flush-$RANDOM" --secret-file /var/lib/ursula/admin-secret`)
}

// awaitHealthy waits until all nodes vote and get requests, and the writers go on.
func (r *rehearsal) awaitHealthy() {
	r.t.Helper()
	for _, m := range r.instances {
		r.balancer.await(r.nodeGroup(), m.address, "healthy")
		m.await(`ursula ctl cluster status --secret-file /var/lib/ursula/admin-secret | tee /dev/stderr | grep -x healthy`)
	}
	r.load.AwaitProgress()
}

func (r *rehearsal) nodeGroup() string {
	return r.find("module.load_balancer.aws_lb_target_group.node").text("arn")
}
