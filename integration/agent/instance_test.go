package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// deployment is a site as the Terraform modules set it up: cluster.json and the cold objects are
// in one bucket, which enforces the machines' role.
type deployment struct {
	*site
	store     *roleStore
	instances map[string]*instance
}

// deploy boots a machine for each node, and returns when they are one cluster.
func deploy(t *testing.T, names ...string) *deployment {
	t.Helper()
	if os.Geteuid() != 0 || exec.Command("unshare", "--mount", "true").Run() != nil {
		t.Skip("the machines' directory layout needs root and mount namespaces")
	}
	d := &deployment{site: newSite(t, names...), store: newRoleStore(t), instances: map[string]*instance{}}
	serve := d.wanted["serve"].(map[string]any)
	serve["cold"], serve["s3-region"] = "s3://"+bucketName+"/cold", region
	d.publish()
	t.Cleanup(func() {
		if denied := d.store.refusals(); len(denied) > 0 {
			t.Errorf("the role does not allow %q", denied)
		}
	})
	d.launch(names...)
	d.awaitWhole()
	return d
}

// publish writes cluster.json.
func (d *deployment) publish() {
	d.t.Helper()
	text, err := json.Marshal(d.wanted)
	if err != nil {
		d.t.Fatal(err)
	}
	d.store.change(func(objects map[string]object) { objects["deploy/cluster.json"] = object{text, time.Now()} })
}

// instance is a machine with the paths of terraform/modules/nodes/boot. Each of its processes
// runs in a mount namespace in which /var/lib/ursula is a mount point, and the node runs as the
// user ursula. Only the ports and the agent's intervals differ from a real machine.
type instance struct {
	*machine
	store *roleStore
}

// serviceUser is the id of the user and of the group ursula.
const serviceUser = 900

// enterScript runs its arguments with the files of the machine in $0.
const enterScript = `set -e
mount -t overlay none -o "lowerdir=$0/bin:/usr/bin" /usr/bin
mount -t overlay none -o "lowerdir=$0/etc:/etc" /etc
mount --bind "$URSULA_TEST_PROGRAM" /usr/bin/ursula
mount --bind "$0/settings" /etc/ursula
mount --bind "$0/lib" /var/lib
mount --bind "$0/disk" /var/lib/ursula
unset URSULA_TEST_PROGRAM
cd /
exec "$@"`

// launch boots machines with empty disks.
func (d *deployment) launch(names ...string) {
	d.t.Helper()
	for _, name := range names {
		dir, err := os.MkdirTemp("", "agent-") // its name is short enough for a socket
		if err != nil {
			d.t.Fatal(err)
		}
		d.t.Cleanup(func() { os.RemoveAll(dir) })
		m := &instance{&machine{t: d.t, name: name, address: d.at[name], dir: dir, service: newService(d.t, dir)}, d.store}
		if m.log, err = os.Create(filepath.Join(dir, "agent.log")); err != nil {
			d.t.Fatal(err)
		}
		m.provision()
		m.service.mu.Lock()
		m.service.settings = filepath.Join(dir, "settings", "ursula.env")
		m.service.process = func(settings []string) *exec.Cmd {
			user := fmt.Sprint(serviceUser)
			cmd := m.enter(append([]string{"setpriv", "--reuid", user, "--regid", user, "--clear-groups"}, m.unit("ursula.service")...)...)
			cmd.Env = append(cmd.Env, settings...)
			return cmd
		}
		m.service.mu.Unlock()
		d.t.Cleanup(m.end)
		m.startAgent()
		d.instances[name] = m
	}
}

// provision creates the machine's files. systemctl controls the test's supervisor, and leaves
// the unit of the agent to instance.run. sudo adds the node's admin address.
func (m *instance) provision() {
	m.t.Helper()
	self, err := os.Executable()
	if err != nil {
		m.t.Fatal(err)
	}
	for name, content := range map[string]string{
		"bin/ursula": "", "etc/ursula/.keep": "", "lib/ursula/.keep": "",
		"etc/passwd":           fmt.Sprintf("root:x:0:0::/root:/bin/sh\nursula:x:%d:%[1]d::/var/lib/ursula:/bin/false\n", serviceUser),
		"etc/group":            fmt.Sprintf("root:x:0:\nursula:x:%d:\n", serviceUser),
		"settings/machine.env": fmt.Sprintf("BUCKET=%s\nREGION=%s\nNODE=%s\n", bucketName, region, m.name),
		"bin/aws":              fmt.Sprintf("#!/bin/sh\nexec %s %s \"$@\"\n", self, awsCommand),
		"bin/sudo": fmt.Sprintf("#!/bin/sh\ncase \"$2 $3\" in 'ctl backup' | 'ctl cluster') exec \"$@\" --admin http://%s ;; esac\nexec \"$@\"\n",
			m.admin),
		"bin/systemctl": fmt.Sprintf("#!/bin/sh\nverb=$1\nshift\nfor unit; do\ncase ${unit%%.service} in\n"+
			"ursula) %s %s %s \"$verb\" || exit ;;\nursula-agent) ;;\n*) exit 5 ;;\nesac\ndone\n", self, serviceCommand, m.service.socket),
	} {
		path := filepath.Join(m.dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			m.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			m.t.Fatal(err)
		}
	}
	if err := os.Mkdir(m.disk(), 0o700); err != nil {
		m.t.Fatal(err)
	}
	if err := os.Chown(m.disk(), serviceUser, serviceUser); err != nil {
		m.t.Fatal(err)
	}
}

// disk is /var/lib/ursula, seen from outside.
func (m *instance) disk() string { return filepath.Join(m.dir, "disk") }

// unit returns the command line of a systemd unit of the Terraform module.
func (m *instance) unit(name string) []string {
	line := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(source(m.t, "terraform/modules/nodes/boot/"+name))[1]
	return strings.Fields(strings.NewReplacer("${BUCKET}", bucketName, "${REGION}", region, "${NODE}", m.name).Replace(line))
}

// enter returns a command that runs on the machine. Like the instance profile, the environment
// has the role's credentials and no region.
func (m *instance) enter(args ...string) *exec.Cmd {
	cmd := exec.Command("unshare", append([]string{"--mount", "sh", "-c", enterScript, m.dir}, args...)...)
	cmd.Env = append(m.store.environment(roleKey), "URSULA_TEST_PROGRAM="+os.Getenv(harness.BinaryVar))
	return cmd
}

func (s *roleStore) environment(key string) []string {
	return []string{
		"PATH=/usr/bin:/usr/sbin:/bin:/sbin", "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=" + key, "AWS_SECRET_ACCESS_KEY=not-a-secret",
		"AWS_ENDPOINT_URL=" + s.url, "URSULA_S3_ENDPOINT=" + s.url, "URSULA_S3_PATH_STYLE=true",
	}
}

func (m *instance) startAgent() {
	m.t.Helper()
	m.agent = m.enter(append(m.unit("ursula-agent.service"),
		"--listen", m.metrics, "--set", "listen="+m.clients, "--set", "admin-listen="+m.admin, "--set", "health-listen="+m.health,
		"--interval", "500ms", "--busy-interval", "200ms", "--alarm-after", "3s")...)
	m.agent.Stdout, m.agent.Stderr = m.log, m.log
	if err := m.agent.Start(); err != nil {
		m.t.Fatal(err)
	}
}

// shell returns the command that runs a script on the machine, and stops at the first error.
func (m *instance) shell(script string) *exec.Cmd {
	return m.enter("bash", "-euo", "pipefail", "-c", script)
}

// run runs a script on the machine and returns its output. The agent is a child of the test, so
// it is stopped before and started after a script that says so.
func (m *instance) run(script string) string {
	m.t.Helper()
	if strings.Contains(script, "systemctl stop ursula-agent") {
		m.killAgent()
	}
	said, err := m.shell(script).CombinedOutput()
	if err != nil {
		m.t.Fatalf("on node %s:\n%s\n%v:\n%s", m.name, script, err, said)
	}
	if strings.Contains(script, "systemctl start ursula-agent") {
		m.startAgent()
	}
	m.t.Logf("on node %s:\n%s\n%s", m.name, script, said)
	return string(said)
}

// refuses runs a script that must fail with a message.
func (m *instance) refuses(script, message string) {
	m.t.Helper()
	if said, err := m.shell(script).CombinedOutput(); err == nil || !strings.Contains(string(said), message) {
		m.t.Fatalf("on node %s, %s: want a failure with %q, got %v:\n%s", m.name, script, message, err, said)
	}
}

// terminate shuts the machine down in order. Its disk is gone afterwards.
func (m *instance) terminate() {
	m.killAgent()
	m.service.mu.Lock()
	defer m.service.mu.Unlock()
	m.service.gone = true
	m.service.end(syscall.SIGTERM)
}
