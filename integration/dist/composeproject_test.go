package dist_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// project runs the services of the compose file as processes, with their commands and environment.
// Instead of a container, each has a loopback address and a directory, and finds the others in a
// private /etc/hosts. It needs Linux with user namespaces.
type project struct {
	t        *testing.T
	services map[string]service
	dir      string
	network  string                     // first three bytes of all addresses
	hosts    map[string]string          // current address of each service
	running  map[string]*harness.Server // by service; only its process is used
}

func newProject(t *testing.T) *project {
	// The services have fixed ports, so a reserved port's number makes the network unique.
	unique := netip.MustParseAddrPort(harness.Address(t, "127.0.0.1")).Port()
	return &project{
		t:        t,
		services: composeServices(t),
		dir:      t.TempDir(),
		network:  fmt.Sprintf("127.%d.%d", unique>>8, unique&0xff),
		hosts:    map[string]string{},
		running:  map[string]*harness.Server{},
	}
}

// up starts services at the addresses that end in the given digits, and waits for their health
// checks.
func (p *project) up(digits map[string]int) {
	p.t.Helper()
	for name, digit := range digits {
		p.hosts[name] = fmt.Sprint(p.network, ".", digit)
	}
	p.writeHosts()
	for name := range digits {
		if err := os.MkdirAll(p.volume(name), 0o700); err != nil {
			p.t.Fatal(err)
		}
		program := harness.WriteProgram(p.t, name, []byte(p.script(name, p.command(name))))
		p.running[name] = harness.Launch(p.t, harness.Config{Binary: program, OwnListeners: true})
	}
	for name := range digits {
		if test := p.services[name].Healthcheck.Test; len(test) > 0 {
			p.awaitOutput(name, "", test[1:]...) // after CMD
		}
	}
}

// writeHosts overwrites the file with one of the same length, so that it never lacks a name.
func (p *project) writeHosts() {
	p.t.Helper()
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(p.hosts)) {
		fmt.Fprintln(&text, p.hosts[name], name)
	}
	file, err := os.OpenFile(filepath.Join(p.dir, "hosts"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteString(text.String())
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) kill(name string) { p.running[name].Kill() }

// down stops the nodes, and then the S3 server on which they depend. It keeps only the volumes.
func (p *project) down() {
	p.t.Helper()
	s3 := p.running["s3"]
	delete(p.running, "s3")
	for _, node := range p.running {
		node.Terminate()
	}
	for _, node := range p.running {
		node.Wait(p.t.Context())
	}
	s3.Terminate()
	s3.Wait(p.t.Context())
	for name := range p.services {
		shell(p.t, p.dir, `mv "$1" kept; rm -r "$2"; mkdir -p "$(dirname "$1")"; mv kept "$1"`, p.volume(name), name)
	}
}

func (p *project) awaitHealthyCluster(node string) {
	p.t.Helper()
	p.awaitOutput(node, "\nhealthy\n", "ursula", "ctl", "cluster", "status", "--admin", p.url(node, 1))
}

// awaitOutput repeats a command in a service until it succeeds and prints a text.
func (p *project) awaitOutput(name, want string, command ...string) {
	p.t.Helper()
	harness.Await(p.t, func(ctx context.Context) error {
		if !p.running[name].Alive() {
			p.t.Fatalf("%s has exited", name)
		}
		out, err := exec.CommandContext(ctx, "sh", "-c", p.script(name, command)).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			harness.Sleep(ctx, 200*time.Millisecond) // each attempt starts a process
			return fmt.Errorf("%s: %v: %v\n%s", name, command, err, out)
		}
		return nil
	})
}

// url returns the address behind one of a service's published ports.
func (p *project) url(name string, index int) string {
	port := p.services[name].Ports[index]
	return "http://" + p.hosts[name] + port[strings.LastIndex(port, ":"):]
}

// volume returns the directory that stands for a service's only volume.
func (p *project) volume(name string) string {
	_, target, _ := strings.Cut(p.services[name].Volumes[0], ":")
	return filepath.Join(p.dir, name, target)
}

// command returns the entry point of a service's image, with its arguments.
func (p *project) command(name string) []string {
	s := p.services[name]
	if s.Image != "" {
		// The entry point of versitygw's image passes its arguments on.
		return append([]string{"versitygw"}, s.Command...)
	}
	if s.Command == nil {
		if err := json.Unmarshal([]byte(p.instruction(name, "CMD")), &s.Command); err != nil {
			p.t.Fatalf("CMD of %s: %v", name, err)
		}
	}
	return append([]string{"ursula"}, s.Command...)
}

// instruction returns the arguments of the last instruction of a kind in a service's Dockerfile.
func (p *project) instruction(name, kind string) string {
	build := p.services[name].Build
	text, err := os.ReadFile(harness.Path(p.t, "infra", "docker", build.Context, build.Dockerfile))
	at := strings.LastIndex(string(text), "\n"+kind+" ")
	if at < 0 {
		p.t.Fatalf("the Dockerfile of %s has no %s: %v", name, kind, err)
	}
	arguments, _, _ := strings.Cut(string(text[at+len(kind)+2:]), "\n")
	return arguments
}

// script returns a shell script that runs a command of ursula or versitygw as if in a service's
// container.
func (p *project) script(name string, command []string) string {
	var variables []string
	if p.services[name].Image == "" {
		variables = strings.Fields(p.instruction(name, "ENV"))
	}
	for key, value := range p.services[name].Environment {
		variables = append(variables, key+"="+value)
	}
	words := []string{"unshare", "--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, filepath.Join(p.dir, "hosts")}
	words = append(words, "env", "--ignore-environment", "HOME="+p.dir, "AWS_EC2_METADATA_DISABLED=true")
	for _, variable := range variables {
		key, value, _ := strings.Cut(variable, "=")
		words = append(words, key+"="+p.localize(name, value))
	}
	programs := map[string]string{"ursula": os.Getenv(harness.BinaryVar), "versitygw": s3server.Program(p.t)}
	words = append(words, programs[command[0]])
	for _, argument := range command[1:] {
		words = append(words, p.localize(name, argument))
	}
	for i, word := range words {
		words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return "#!/bin/sh\nexec " + strings.Join(words, " ") + "\n"
}

// localize moves a path or a local address of a container to the service's directory or address.
func (p *project) localize(name, value string) string {
	switch {
	case strings.HasPrefix(value, "/"):
		return filepath.Join(p.dir, name, value)
	case strings.HasPrefix(value, ":"):
		return p.hosts[name] + value
	}
	return strings.Replace(value, "//127.0.0.1:", "//"+p.hosts[name]+":", 1)
}
