package terraform_test

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/manual"
)

// The identities of the runbooks and of the job that copies backups.
const (
	asMachine  = "machine"
	asOperator = "operator"
	asCopier   = "copier"
)

// rolesFor returns the identities' roles. destination is the bucket and prefix of the copies.
func rolesFor(t *testing.T, bucket, destination string) map[string]*role {
	const s3 = "arn:aws:s3:::"
	copies, _, _ := strings.Cut(destination, "/")
	locals := strings.NewReplacer("local.bucket_arn", s3+bucket, "local.destination_arn", s3+destination, "local.copies_arn", s3+copies)
	documented := manual.Read(t, "docs/reference/aws.md").Section("The operator's policy")[0].Text
	roles := map[string]*role{}
	for name, policies := range map[string][]statement{
		asMachine:  s3Statements(t, "terraform/modules/nodes/role.tf", locals),
		asCopier:   s3Statements(t, "terraform/modules/backup-copy/roles.tf", locals),
		asOperator: statements(t, strings.ReplaceAll(documented, "BUCKET", bucket)),
	} {
		roles[name] = &role{policies: policies, calls: map[string]bool{}}
	}
	return roles
}

// s3Statements reads a module's unconditional grants in S3 from its source, which saves an apply.
func s3Statements(t *testing.T, file string, locals *strings.Replacer) (all []statement) {
	for _, block := range regexp.MustCompile(`(?s)\n  statement \{.*?\n  \}`).FindAllString(read(t, file), -1) {
		if strings.Contains(block, "effect") {
			t.Fatalf("%s: cannot evaluate %s", file, block)
		}
		lists := regexp.MustCompile(`actions += \[("s3:.*)\]\s+resources = \[(.*)\]\n  \}`).FindStringSubmatch(block)
		if lists != nil {
			bare := strings.NewReplacer(`"`, "", "${", "", "}", "", ",", "").Replace
			all = append(all, statement{Effect: "Allow", Action: strings.Fields(bare(lists[1])), Resource: strings.Fields(locals.Replace(bare(lists[2])))})
		}
	}
	return all
}

// step is a block of commands in the runbooks, with its continued lines joined.
type step struct{ section, identity, script string }

// runbookSteps returns all steps, in the order of the page. Every step on a machine has sudo.
func runbookSteps(t *testing.T) (steps []step) {
	for _, block := range manual.Read(t, "docs/operate/aws-runbooks.md").Blocks {
		if !block.Shell() {
			continue
		}
		s := step{block.Section, asOperator, block.Text}
		if strings.Contains(s.script, "sudo ") {
			s.identity = asMachine
		}
		for _, script := range regexp.MustCompile(`terraform/\S+\.sh`).FindAllString(s.script, -1) {
			s.script += read(t, script)
		}
		s.script = strings.ReplaceAll(s.script, "\\\n", " ")
		steps = append(steps, s)
	}
	return steps
}

// cliCalls returns what a command of the AWS CLI asks of IAM, in a cluster named ursula.
func cliCalls(service, operation, arguments string) (calls []awsCall) {
	const account = region + ":123456789012:"
	if operation == "wait" {
		operation = map[string]string{"command-executed": "get-command-invocation", "instance-terminated": "describe-instances"}[strings.Fields(arguments)[0]]
	}
	if operation == "$1-processes" {
		return append(cliCalls(service, "suspend-processes", arguments), cliCalls(service, "resume-processes", arguments)...)
	}
	action := service + ":" + regexp.MustCompile(`(^|-).`).ReplaceAllStringFunc(operation, func(s string) string { return strings.ToUpper(s[len(s)-1:]) })
	switch {
	case service == "s3":
		for i, word := range strings.Fields(strings.ReplaceAll(arguments, `"`, "")) {
			if object, ok := strings.CutPrefix(word, "s3://"); ok {
				actions := map[string][]string{"cp": {"s3:GetObject", "s3:PutObject"}, "rm": {"s3:DeleteObject"}}[operation]
				if i < len(actions) {
					action = actions[i]
				}
				calls = append(calls, awsCall{action: action, resource: "arn:aws:s3:::" + strings.Replace(object, "$BUCKET", "bucket", 1)})
			}
		}
	case action == "ssm:StartSession" || action == "ssm:SendCommand":
		document := "SSM-SessionManagerRunShell"
		if named := regexp.MustCompile(`--document-name (\S+)`).FindStringSubmatch(arguments); named != nil {
			document = named[1]
		}
		calls = []awsCall{
			{action, "arn:aws:ec2:" + account + "instance/i-1", map[string]string{"ssm:resourceTag/Cluster": "ursula"}},
			{action: action, resource: "arn:aws:ssm:" + account + "document/" + document},
		}
	case service == "autoscaling" && !strings.HasPrefix(operation, "describe-"):
		calls = []awsCall{{action: action, resource: "arn:aws:autoscaling:" + account + "autoScalingGroup:1:autoScalingGroupName/ursula-a"}}
	}
	if len(calls) == 0 {
		calls = []awsCall{{action: action, resource: "*"}}
	}
	return calls
}

func TestTheRunbooksCallAWSWithinTheirPolicies(t *testing.T) {
	roles := rolesFor(t, "bucket", "copies/1")
	for _, s := range runbookSteps(t) {
		for _, at := range regexp.MustCompile(`\baws +(\S+) +"?([^\s"]+)`).FindAllStringSubmatchIndex(s.script, -1) {
			arguments, _, _ := strings.Cut(s.script[at[1]:], "\n")
			for _, c := range cliCalls(s.script[at[2]:at[3]], s.script[at[4]:at[5]], arguments) {
				if !roles[s.identity].allows(c) {
					t.Errorf("%s: the %s may not do %s on %s", s.section, s.identity, c.action, c.resource)
				}
			}
		}
	}
	for _, identity := range []string{asMachine, asOperator} {
		if len(roles[identity].made(true)) == 0 {
			t.Errorf("found no call of the %s", identity)
		}
	}
}

func TestTheAlarmsForDamageLinkToTheRepair(t *testing.T) {
	health := read(t, "terraform/modules/telemetry/health.tf")
	for _, alarm := range []string{"missing-objects", "deletions-held", "damaged-backup", "damaged-root"} {
		if !regexp.MustCompile(`"` + alarm + `" = \{\n.*aws-runbooks\.md#repair-lost-objects`).MatchString(health) {
			t.Errorf("the alarm %s lacks the link", alarm)
		}
	}
}

// TestProductionRolesAllowTheCommands runs every `ursula ctl` of the runbooks, and the command of
// the module backup-copy, against an S3 server that enforces the role of each. integration/agent
// runs the runbooks' `ursula agent recover` with the machines' role.
func TestProductionRolesAllowTheCommands(t *testing.T) {
	t.Parallel()
	s3 := s3server.Start(t, "--versioning-dir", t.TempDir())
	bucket, destination := s3.NewBucket(t), s3.NewBucket(t)+"/ursula-1"
	store := "s3://" + bucket + "/cold"
	s3.KeepVersions(t, s3server.Store{URL: store})

	// The signatures need the server's only key, so the SDK's application id names the identity.
	roles, upstream := rolesFor(t, bucket, destination), proxyTo(t, s3.URL)
	upstream.Transport = s3.Client.Transport
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for identity, role := range roles {
			if strings.Contains(r.UserAgent(), "app/"+identity) && role.allows(s3Call(r)) {
				upstream.ServeHTTP(w, r)
				return
			}
		}
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	}))
	t.Cleanup(endpoint.Close)
	as := func(identity string) []string {
		env := []string{"AWS_ENDPOINT_URL_S3=" + endpoint.URL, "AWS_EC2_METADATA_DISABLED=true", "AWS_SDK_UA_APP_ID=" + identity}
		for name, value := range s3.Environment() {
			env = append(env, name+"="+value)
		}
		return env
	}

	// The policy closes the admin port, which the operator reaches at another port number.
	files := t.TempDir()
	tokens, policy := filepath.Join(files, "tokens.toml"), filepath.Join(files, "policy.toml")
	harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "backend")
	write(t, policy, closingPolicy)
	node := harness.Start(t, harness.Config{Env: as(asMachine), Args: []string{
		"--cold", store, "--groups", "1", "--cold-cache", "0", "--auth", "tokens", "--auth-tokens", tokens, "--policy", policy,
	}})
	forward := httptest.NewServer(proxyTo(t, node.AdminURL()))
	t.Cleanup(forward.Close)
	secret, err := os.ReadFile(node.AdminSecret())
	if err != nil {
		t.Fatal(err)
	}
	run := func(identity, command string) (string, error) {
		env := append(as(identity), "URSULA_ADMIN_SECRET="+strings.TrimSpace(string(secret)))
		return harness.TryCommand(t.Context(), env, strings.Fields(strings.NewReplacer(
			`"`, "", "$BUCKET", bucket, "$REGION", s3.Environment()["AWS_REGION"], "http://127.0.0.1:14438", forward.URL,
			"/var/lib/ursula/admin-secret", node.AdminSecret()+" --admin "+node.AdminURL(), "/var/lib/ursula", filepath.Join(files, "restored"),
		).Replace(command))...)
	}
	must := func(identity, command, want string) {
		t.Helper()
		if output, err := run(identity, command); err != nil || !strings.Contains(output, want) {
			t.Fatalf("the %s runs %s: %v; want %q in:\n%s\ndenied: %q", identity, command, err, want, output, roles[identity].made(false))
		}
	}

	must(asMachine, "ctl backup create first --admin "+node.AdminURL(), "complete")
	module := read(t, "terraform/modules/backup-copy/main.tf")
	command := strings.NewReplacer(",", "", "${var.bucket}", bucket, "var.destination", "s3://"+destination).
		Replace(regexp.MustCompile(`command = \[(.*)\]`).FindStringSubmatch(module)[1])
	for range 2 { // the first copy claims the destination
		must(asCopier, command, regexp.MustCompile(`pattern += "\\"(.*)\\""`).FindStringSubmatch(module)[1])
	}

	// Somebody overwrites the newest object, which the checkpoint needs.
	objects, err := fs.Glob(os.DirFS(s3.Buckets), bucket+"/cold/private/g00000/*.cold")
	if err != nil || len(objects) == 0 {
		t.Fatalf("found no object: %v", err)
	}
	s3.Do(t, http.MethodPut, slices.Max(objects), []byte("damage"))
	for _, s := range runbookSteps(t) {
		for _, match := range regexp.MustCompile(`(?m)^(?:sudo )?ursula (ctl .*)`).FindAllStringSubmatch(s.script, -1) {
			if strings.HasPrefix(match[1], "ctl restore") {
				node.Kill()
			}
			must(s.identity, match[1], "")
		}
	}
	for identity, role := range roles {
		if denied := role.made(false); len(denied) > 0 {
			t.Errorf("the %s may not do %q", identity, denied)
		}
	}
	if !slices.ContainsFunc(roles[asOperator].made(true), func(call string) bool { return strings.HasPrefix(call, "s3:GetObjectVersion ") }) {
		t.Error("the repair has read no old version")
	}
}

// proxyTo passes requests on with their Host header, as a forwarded port does.
func proxyTo(t *testing.T, address string) *httputil.ReverseProxy {
	target, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return httputil.NewSingleHostReverseProxy(target)
}
