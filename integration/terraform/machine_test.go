package terraform_test

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// machine is a folder that scripts take for the root of a machine, with a bucket and doubles of
// the programs that need AWS or systemd.
type machine struct {
	t            *testing.T
	root, bucket string
}

// boot makes a machine and fills the bucket with what terraform put there.
func boot(t *testing.T, dir string, state []resource) *machine {
	m := &machine{t: t, root: t.TempDir(), bucket: t.TempDir()}
	for _, r := range state {
		if r.Type != "aws_s3_object" {
			continue
		}
		text := r.text("content")
		if source := r.text("source"); source != "" {
			read, err := os.ReadFile(filepath.Join(dir, source))
			if err != nil {
				t.Fatal(err)
			}
			text = string(read)
		}
		if !strings.Contains(r.Address, ".program[") {
			text = m.rooted(text)
		}
		write(t, filepath.Join(m.bucket, r.text("key")), text)
	}
	m.program("aws", `
case "$1 $2" in
"s3 cp" | "s3 sync")
    shift 2
    while [[ $1 == --* ]]; do shift; done
    from=$BUCKET_DIR/${1#s3://*/}
    [[ -d $from ]] && exec cp -r "$from/." "$2"
    exec cp "$from" "$2" ;;
"secretsmanager get-secret-value") echo "secret of $4" ;;
esac`)
	// This install creates directories without setting owners.
	m.program("install", `[[ $1 == -d ]] || exec /usr/bin/install "$@"; mkdir -p "${@: -1}"`)
	for _, name := range []string{"systemctl", "dnf", "useradd", "chown", "opt/aws/amazon-cloudwatch-agent/bin/amazon-cloudwatch-agent-ctl"} {
		m.program(name, `echo "$(basename "$0") $*" >>"$ROOT/calls"`)
	}
	for _, dir := range []string{"usr/bin", "usr/lib/ursula/boot", "etc/systemd/system"} {
		if err := os.MkdirAll(filepath.Join(m.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// program lays a double of a program on the machine's PATH, or at a path.
func (m *machine) program(name, script string) {
	if !strings.Contains(name, "/") {
		name = "doubles/" + name
	}
	file := filepath.Join(m.root, name)
	write(m.t, file, "#!/bin/bash\n"+script+"\n")
	if err := os.Chmod(file, 0o755); err != nil {
		m.t.Fatal(err)
	}
}

// rooted puts the machine's root in the place of / in a script.
func (m *machine) rooted(script string) string {
	return regexp.MustCompile(`([ "=>])/(usr|etc|opt)/`).ReplaceAllString(script, "${1}"+m.root+"/$2/")
}

// run runs a script with the machine's root in the place of /.
func (m *machine) run(script string, env ...string) string {
	m.t.Helper()
	cmd := exec.CommandContext(m.t.Context(), "bash", "-c", m.rooted(script))
	cmd.Env = append(isolated(unreachable), "ROOT="+m.root, "BUCKET_DIR="+m.bucket, "PATH="+filepath.Join(m.root, "doubles")+":"+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func (m *machine) read(file string) string {
	m.t.Helper()
	text, err := os.ReadFile(filepath.Join(m.root, file))
	if err != nil {
		m.t.Fatal(err)
	}
	return string(text)
}

// userData returns the user data of a node, as the machine sees it.
func userData(t *testing.T, state []resource, node string) string {
	t.Helper()
	for _, r := range state {
		if r.Address == `module.nodes.aws_launch_template.node["`+node+`"]` {
			text, err := base64.StdEncoding.DecodeString(r.text("user_data"))
			if err != nil {
				t.Fatal(err)
			}
			return string(text)
		}
	}
	t.Fatalf("there is no template of node %s", node)
	return ""
}

// testFirstBoot runs the user data of a machine. The download of the program is damaged at first.
func testFirstBoot(t *testing.T, dir string, state []resource) {
	m := boot(t, dir, state)
	program := "deploy/0.9.0/ursula-linux-arm64"
	m.run(`mv "$BUCKET_DIR/` + program + `" "$ROOT/intact"`)
	write(t, filepath.Join(m.bucket, program), "damaged")
	m.program("sleep", `[[ ! -e $ROOT/slept ]] || kill $PPID # it had its second chance
touch "$ROOT/slept"
cp "$ROOT/intact" "$BUCKET_DIR/`+program+`"`)
	write(t, filepath.Join(m.bucket, "deploy/boot/boot.sh"), `echo "node $3 in $2"`)

	if out := m.run(userData(t, state, "b")); !strings.HasSuffix(out, "node b in eu-west-1\n") {
		t.Errorf("the boot script was not called:\n%s", out)
	}
	if got := m.read("usr/bin/ursula"); got != m.read("intact") {
		t.Errorf("the program is %.20q", got)
	}
	if calls := m.read("calls"); !strings.Contains(calls, "enable --now ursula-refresh.timer") {
		t.Errorf("nothing looks for changes:\n%s", calls)
	}
	for _, unit := range []string{"ursula-logs.service", "ursula-terminate.service"} {
		if m.read("etc/systemd/system/"+unit) == "" || !strings.Contains(m.read("calls"), " "+unit) {
			t.Errorf("%s is not enabled:\n%s", unit, m.read("calls"))
		}
	}
	if env := m.read("etc/ursula/machine.env"); !strings.Contains(env, "GROUP=ursula-b\n") {
		t.Errorf("the machine does not know its Auto Scaling group:\n%s", env)
	}

	t.Run("collector", func(t *testing.T) {
		script, env := m.read("usr/lib/ursula/boot/collector.sh"), []string{"BUCKET=b", "REGION=eu-west-1", "NODE=b"}
		m.program("sleep", "")
		m.run(script, env...)
		if config := m.read("etc/ursula/collector/collector.yaml"); !strings.Contains(config, `"Node":"b"`) {
			t.Errorf("the collector does not know its node: %s", config)
		}
		logs := `{"file_path":"/var/log/ursula/ursula.log","log_group_name":"/ursula/ursula/node","log_stream_name":"b"}`
		if config := m.read("etc/ursula/collector/agent.json"); !strings.Contains(config, logs) {
			t.Errorf("the node's log is not shipped: %s", config)
		}
		calls := m.read("calls")
		if !strings.Contains(calls, "append-config") {
			t.Errorf("the collector has no configuration:\n%s", calls)
		}
		if m.run(script, env...); m.read("calls") != calls {
			t.Errorf("the collector was restarted without a change:\n%s", m.read("calls"))
		}
	})
}

func TestCollectorKeepsItsLastGoodConfiguration(t *testing.T) {
	m := boot(t, "", nil)
	m.program("sleep", "")
	m.program("opt/aws/amazon-cloudwatch-agent/bin/amazon-cloudwatch-agent-ctl", `cp "${6#file:}" "$ROOT/running"; ! grep -q refused "$ROOT/running"`)
	m.program("systemctl", `! grep -q crashes "$ROOT/running"`)
	m.program("etc/ursula/refresh", m.rooted(read(t, "terraform/modules/nodes/boot/collector.sh")))
	write(t, filepath.Join(m.bucket, "deploy/collector/agent.json"), "{}")
	write(t, filepath.Join(m.bucket, "deploy/collector/secret"), "otlp")
	for _, step := range []struct{ config, status, running string }{
		{"good", "0", "good"},
		{"refused", "1", "good"},
		{"crashes", "1", "good"},
		{`"AUTHORIZATION"`, "0", `"secret of otlp"`},
	} {
		write(t, filepath.Join(m.bucket, "deploy/collector/collector.yaml"), step.config)
		out := m.run(`bash /etc/ursula/refresh; echo -n "status $?"`, "BUCKET=b", "REGION=eu-west-1", "NODE=b")
		if running := m.read("running"); running != step.running || !strings.HasSuffix(out, "status "+step.status) {
			t.Errorf("%+v: the collector runs with %q after %q", step, running, out)
		}
	}
}
