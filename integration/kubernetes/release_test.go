package kubernetes

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// version is an image, and the commit of its chart. The working tree has none.
type version struct{ image, commit string }

var (
	thisRelease = version{image: newImage}
	lastRelease = version{lastImage, harness.LastRelease().Commit}
)

// release is an installation of the chart in a namespace of its own, under load.
type release struct {
	t         *testing.T
	namespace string
	dir       string // working directory of commands
	load      *load
}

// install follows the manual, and adds the values for S3.
func (c *cluster) install(t *testing.T, v version) *release {
	r := &release{t: t, namespace: path.Base(t.Name()), dir: t.TempDir()}
	writeKubeconfig(t, r.dir, r.namespace)
	write(t, filepath.Join(r.dir, "values.yaml"), fmt.Sprintf(`
settings: {cold: "s3://%s/ursula", s3-endpoint: "http://%s:7070", s3-path-style: true}
envFrom: [{secretRef: {name: s3}}]
nodes: {groups: 4, resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 1Gi}}}`, r.namespace, control))
	r.shell(fmt.Sprintf(`mkdir %[1]q/%[2]s
kubectl create namespace %[2]s
kubectl label namespace %[2]s pod-security.kubernetes.io/enforce=restricted
kubectl create secret generic s3 --from-literal=AWS_{{ACCESS_KEY_ID,SECRET_ACCESS_KEY}=%[3]s,REGION=us-east-1,EC2_METADATA_DISABLED=true}`, c.buckets, r.namespace, s3Key))
	t.Cleanup(r.remove)
	r.useChart(v)
	r.follow("Install", 0, "helm install", "helm install --values values.yaml", newImage, v.image,
		"~/ursula-secrets", ".")
	r.load = startLoad(t, "ursula."+r.namespace+".svc.cluster.local.", r.shell("cat backend.token"))
	return r
}

// remove frees the CPUs for the next scenario. After a failure, it first prints what the pods did.
func (r *release) remove() {
	if r.t.Failed() {
		output, _ := tryShell(context.Background(), r.dir, `kubectl get pods,pvc --output wide; kubectl get events | tail -30
for pod in $(kubectl get pods --output name); do echo $pod; kubectl logs --tail 30 $pod || true; done`)
		r.t.Log(output)
	}
	if _, err := tryShell(context.Background(), r.dir, "helm uninstall ursula --ignore-not-found"); err != nil {
		r.t.Error(err)
	}
}

// useChart puts a chart where the manual's commands expect it.
func (r *release) useChart(v version) {
	source := "tar -c infra/helm"
	if v.commit != "" {
		source = "git archive " + v.commit + " infra/helm"
	}
	r.shell(fmt.Sprintf("rm -rf infra; (cd %q && %s) | tar -x", harness.Path(r.t), source))
}

func (r *release) shell(script string) string {
	r.t.Helper()
	return shell(r.t, r.dir, script)
}

func (r *release) requireRefusal(script, want string) {
	r.t.Helper()
	if output, err := tryShell(r.t.Context(), r.dir, script); err == nil || !strings.Contains(output, want) {
		r.t.Fatalf("%s is not refused with %q: %s", script, want, output)
	}
}

// follow runs a block of commands from a section of the manual, without pauses. replacements are
// pairs of old and new text.
func (r *release) follow(heading string, block int, replacements ...string) string {
	r.t.Helper()
	var pages string
	for _, name := range []string{"kubernetes.md", "kubernetes-runbooks.md"} {
		page, err := os.ReadFile(harness.Path(r.t, "docs", "operate", name))
		if err != nil {
			r.t.Fatal(err)
		}
		pages += string(page)
	}
	_, section, _ := strings.Cut(pages, "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if block >= len(blocks) {
		r.t.Fatalf("the section %q of the manual has %d blocks of commands", heading, len(blocks))
	}
	return r.shell(strings.NewReplacer(append(replacements, "NAMESPACE", r.namespace)...).Replace(blocks[block][1]))
}

// recover follows one of the manual's ways to rebuild the data, starts the nodes, and verifies
// them.
func (r *release) recover(way int, replacements ...string) {
	r.t.Helper()
	r.t.Log(r.follow("Recover a cluster", way, replacements...))
	r.follow("Recover a cluster", 2)
	r.verify()
}

// loseVolumes kills pods, which return with empty volumes.
func (r *release) loseVolumes(pods ...string) {
	r.t.Helper()
	r.shell(fmt.Sprintf("kubectl delete pvc --wait=false data-%s\nkubectl delete pod --grace-period 1 %s", strings.Join(pods, " data-"), strings.Join(pods, " ")))
}

func (r *release) awaitLog(pod, want string) {
	r.t.Helper()
	r.await(fmt.Sprintf("kubectl logs %s | grep -F %q", pod, want))
}

// await repeats a script until it succeeds. Each kubectl costs a tenth of a second of CPU time.
func (r *release) await(script string) {
	r.t.Helper()
	harness.Await(r.t, func(ctx context.Context) error {
		_, err := tryShell(ctx, r.dir, script)
		if err != nil {
			harness.Sleep(ctx, time.Second)
		}
		return err
	})
}

// compareReplicas returns when all nodes have the same state. It uses the short names of the pods.
func (r *release) compareReplicas() {
	r.t.Helper()
	r.shell("kubectl exec ursula-0 -- ursula ctl cluster verify --admin http://ursula-0.ursula-nodes:4438,http://ursula-1.ursula-nodes:4438,http://ursula-2.ursula-nodes:4438")
}

// verify waits for a healthy cluster of three, and checks every append at each node.
func (r *release) verify() {
	r.t.Helper()
	r.shell(fmt.Sprintf("kubectl wait --for jsonpath={.status.readyReplicas}=%d statefulset/ursula --timeout 3m", hosts))
	r.await("kubectl exec ursula-0 -- ursula ctl cluster status | tee /dev/stderr | grep -x healthy")
	r.load.verify(strings.Fields(r.shell("kubectl get pods --selector app.kubernetes.io/component=node --output jsonpath={.items[*].status.podIP}")))
	r.load.paused(r.compareReplicas)
}
