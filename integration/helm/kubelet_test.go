package helm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

const (
	namespace = "/api/v1/namespaces/streams"
	pods      = namespace + "/pods"
	claims    = namespace + "/persistentvolumeclaims"
	zoneLabel = "topology.kubernetes.io/zone"
)

type metadata struct {
	Name, UID, DeletionTimestamp string
	Labels                       map[string]string
}

type probe struct{ HTTPGet struct{ Path string } }

type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, RestartPolicy, ServiceAccountName string
		Volumes                                     []struct {
			Name                  string
			Secret                secretVolume
			Projected             *struct{} // the files of the service account
			PersistentVolumeClaim struct{ ClaimName string }
		}
		Containers []struct {
			Image string
			Args  []string
			Env   []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			VolumeMounts                 []struct{ Name, MountPath string }
			StartupProbe, ReadinessProbe probe
		}
	}
	Status struct {
		PodIP, Phase string
		Conditions   []struct{ Type, Status string }
	}
}

func (p pod) ready() bool {
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" {
			return c.Status == "True" && p.Metadata.DeletionTimestamp == ""
		}
	}
	return false
}

// ordinal returns the number of a node's pod. ok is false for an edge.
func (p pod) ordinal() (n int, ok bool) {
	_, err := fmt.Sscanf(p.Metadata.Name, "prod-ursula-%d", &n)
	return n, err == nil
}

// kubelet plays the scheduler and the kubelets. It runs the container of each pod as a process on a
// loopback address of its own, which replaces the pod's DNS name, and reports the results of its
// probes.
type kubelet struct {
	t       *testing.T
	api     *apiServer
	images  map[string]string // programs by image
	secrets map[string]string // directories by the name of a Secret
	dir     string            // directory with the volumes and the logs
	network string            // first three bytes of the pods' addresses

	mu         sync.Mutex
	containers map[string]*container // by the uid of the pod
	broken     map[string]bool       // prefixes of the names of pods that cannot run
	outage     bool                  // the test stops several nodes on purpose
	jobOutput  string                // what the last Job has printed
}

type container struct {
	pod     pod // the pod as of the last sync
	address string
	process *exec.Cmd
	kill    io.Closer
	exited  chan struct{} // nil before the first start
	started bool          // the startup probe has succeeded
	failure error         // error of the last probe
	stopped bool          // the container has received SIGTERM
}

func (c *container) running() bool {
	select {
	case <-c.exited:
		return false
	default:
		return c.exited != nil
	}
}

func (c *container) halt() {
	if c.running() {
		c.kill.Close()
		<-c.exited
	}
}

func startKubelet(t *testing.T, api *apiServer, images, secrets map[string]string) *kubelet {
	k := &kubelet{
		t: t, api: api, images: images, secrets: secrets, dir: t.TempDir(), containers: map[string]*container{}, broken: map[string]bool{},
		network: fmt.Sprintf("127.%d.%d.", 64+os.Getpid()>>8%128, os.Getpid()%256),
	}
	for zone := range 3 {
		api.do(t, "POST", "/api/v1/nodes", object{"metadata": object{"name": fmt.Sprint("host-", zone), "labels": object{zoneLabel: fmt.Sprint("zone-", zone)}}}, nil)
	}
	var loop sync.WaitGroup
	loop.Go(func() {
		for harness.Sleep(t.Context(), 200*time.Millisecond) {
			if err := k.sync(t.Context()); err != nil && t.Context().Err() == nil {
				t.Logf("kubelet, will retry: %v", err)
			}
		}
	})
	t.Cleanup(func() {
		loop.Wait()
		for _, c := range k.containers {
			c.halt()
		}
		logs, _ := filepath.Glob(filepath.Join(k.dir, "*.log"))
		for _, log := range logs {
			if text, _ := os.ReadFile(log); t.Failed() {
				t.Logf("end of %s:\n%s", filepath.Base(log), text[max(0, len(text)-3000):])
			}
		}
	})
	return k
}

func (k *kubelet) address(ordinal int) string { return fmt.Sprint(k.network, ordinal+1) }

// setBroken kills the pods whose names have a prefix and keeps them from starting, or lets them
// start again.
func (k *kubelet) setBroken(prefix string, broken bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.broken[prefix] = broken
	for _, c := range k.containers {
		if k.isBroken(c) {
			c.halt()
		}
	}
}

func (k *kubelet) isBroken(c *container) bool {
	for prefix, broken := range k.broken {
		if broken && strings.HasPrefix(c.pod.Metadata.Name, prefix) {
			return true
		}
	}
	return false
}

// allowOutage says whether a node may be stopped while another is down. Otherwise that fails the
// test.
func (k *kubelet) allowOutage(allow bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.outage = allow
}

// probeFailure returns the error of a pod's last probe, or nil.
func (k *kubelet) probeFailure(uid string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if c := k.containers[uid]; c != nil {
		return c.failure
	}
	return nil
}

func (k *kubelet) sync(ctx context.Context) error {
	var list struct{ Items []pod }
	if err := k.api.try(ctx, "GET", pods, nil, &list); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	var errs []error
	for _, p := range list.Items {
		errs = append(errs, k.syncPod(ctx, p))
	}
	return errors.Join(errs...)
}

func (k *kubelet) syncPod(ctx context.Context, p pod) error {
	path, identity := pods+"/"+p.Metadata.Name, object{"name": p.Metadata.Name, "uid": p.Metadata.UID}
	ordinal, isNode := p.ordinal()
	if p.Spec.NodeName == "" {
		return k.api.try(ctx, "POST", path+"/binding", object{"metadata": identity, "target": object{"kind": "Node", "name": fmt.Sprint("host-", ordinal%3)}}, nil)
	}
	c := k.containers[p.Metadata.UID]
	if c == nil {
		if !isNode {
			ordinal = 100 + len(k.containers)
		}
		c = &container{address: k.address(ordinal)}
		k.containers[p.Metadata.UID] = c
	}
	c.pod = p
	switch deleted := p.Metadata.DeletionTimestamp != ""; {
	case deleted && c.running():
		return k.stop(c)
	case deleted:
		return k.api.try(ctx, "DELETE", path, object{"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID}}, nil)
	case p.Spec.RestartPolicy == "Never":
		return k.runJob(ctx, c)
	case !c.running() && !k.isBroken(c) && !p.ready():
		if err := k.start(ctx, c); err != nil {
			return err
		}
	}
	ready := k.probe(ctx, c)
	if c.exited == nil || ready == p.ready() && p.Status.PodIP != "" {
		// Only a pending pod gets its missing claims.
		return nil
	}
	// The time of the transition is in the past, so that the test does not wait for
	// minReadySeconds.
	condition := object{"type": "Ready", "status": map[bool]string{true: "True", false: "False"}[ready], "lastTransitionTime": "2020-01-01T00:00:00Z"}
	return k.api.try(ctx, "PATCH", path+"/status", object{"metadata": identity, "status": object{"phase": "Running", "podIP": c.address, "conditions": []object{condition}}}, nil)
}

func (k *kubelet) probe(ctx context.Context, c *container) (ready bool) {
	if !c.running() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	spec := c.pod.Spec.Containers[0]
	if path := spec.StartupProbe.HTTPGet.Path; path != "" && !c.started {
		if _, c.failure = harness.Get(ctx, nil, "http://"+c.address+":4438"+path); c.failure != nil {
			return false
		}
		c.started = true
	}
	_, c.failure = harness.Get(ctx, nil, "http://"+c.address+":4438"+spec.ReadinessProbe.HTTPGet.Path)
	return c.failure == nil
}

// stop sends SIGTERM, and checks that the first three nodes keep a majority.
func (k *kubelet) stop(c *container) error {
	if c.stopped {
		return nil
	}
	c.stopped = true
	running := 0
	for _, other := range k.containers {
		if n, isNode := other.pod.ordinal(); isNode && n < 3 && other.running() && !other.stopped {
			running++
		}
	}
	if n, isNode := c.pod.ordinal(); isNode && n < 3 && running < 2 && !k.outage {
		k.t.Errorf("%s was stopped while another node was down", c.pod.Metadata.Name)
	}
	return c.process.Process.Signal(syscall.SIGTERM)
}

// volumes returns the directories of a pod's volumes by name. A new claim is an empty directory.
func (k *kubelet) volumes(ctx context.Context, p pod) (map[string]string, error) {
	dirs := map[string]string{}
	for _, v := range p.Spec.Volumes {
		if dir, local := k.secrets[v.Secret.SecretName]; local {
			dirs[v.Name] = dir
			continue
		}
		owner := struct{ Metadata metadata }{metadata{UID: p.Metadata.UID}}
		if name := v.PersistentVolumeClaim.ClaimName; name != "" {
			if err := k.api.try(ctx, "GET", claims+"/"+name, nil, &owner); err != nil {
				return nil, err
			}
		}
		dirs[v.Name] = filepath.Join(k.dir, owner.Metadata.UID, v.Name)
		err := os.MkdirAll(dirs[v.Name], 0o700)
		switch {
		case err != nil:
		case v.Secret.SecretName != "":
			err = k.mountSecret(ctx, v.Secret, dirs[v.Name])
		case v.Projected != nil:
			err = k.mountAccount(ctx, p.Spec.ServiceAccountName, dirs[v.Name])
		}
		if err != nil {
			return nil, err
		}
	}
	return dirs, nil
}

// command returns the command line of a container, with local addresses and directories.
func (k *kubelet) command(c *container, volumes map[string]string) []string {
	spec := c.pod.Spec.Containers[0]
	fields := map[string]string{"metadata.name": c.pod.Metadata.Name}
	for label, value := range c.pod.Metadata.Labels {
		fields["metadata.labels['"+label+"']"] = value
	}
	command, replacements := []string{"env", "TMPDIR=" + volumes["tmp"]}, []string{"=:", "=" + c.address + ":"}
	for _, mount := range spec.VolumeMounts {
		replacements = append(replacements, mount.MountPath, volumes[mount.Name])
	}
	for _, variable := range spec.Env {
		value := variable.Value + fields[variable.ValueFrom.FieldRef.FieldPath]
		command, replacements = append(command, variable.Name+"="+value), append(replacements, "$("+variable.Name+")", value)
	}
	host, port, _ := strings.Cut(strings.TrimPrefix(k.api.url, "https://"), ":")
	command = append(command, "KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port, k.images[spec.Image])
	podName := regexp.MustCompile(`prod-ursula-(\d)\.prod-ursula-nodes\.streams\.svc\.cluster\.local`)
	for _, argument := range spec.Args {
		argument = podName.ReplaceAllStringFunc(argument, func(host string) string { return k.address(int(host[len("prod-ursula-")] - '0')) })
		command = append(command, strings.NewReplacer(replacements...).Replace(argument))
	}
	return command
}

func (k *kubelet) start(ctx context.Context, c *container) error {
	volumes, err := k.volumes(ctx, c.pod)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(k.dir, c.pod.Metadata.Name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, kill, err := harness.Guarded(k.command(c, volumes)...)
	if err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	c.process, c.kill, c.exited, c.started = cmd, kill, exited, false
	go func() {
		_ = cmd.Wait() // the next sync restarts it
		close(exited)
	}()
	return nil
}
