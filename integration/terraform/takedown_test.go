package terraform_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// commands returns the blocks of shell commands in a section of docs/operate/aws-changes.md.
func commands(t *testing.T, heading string) (blocks []string) {
	t.Helper()
	_, section, _ := strings.Cut(read(t, "docs/operate/aws-changes.md"), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, text := range strings.Split(section, "```sh\n")[1:] {
		block, _, _ := strings.Cut(text, "```")
		blocks = append(blocks, block)
	}
	if len(blocks) == 0 {
		t.Fatalf("docs/operate/aws-changes.md has no commands in %q", heading)
	}
	return blocks
}

// takeDown runs the documented command that destroys everything but the data, and returns its
// steps.
func takeDown(w *workspace) []string {
	w.t.Helper()
	_, steps := w.parse(w.shell("export TF_CLI_ARGS_destroy='-auto-approve -json -parallelism=30'\n" + commands(w.t, "Take the cluster down")[0]))
	return steps
}

// testDestroyKeepsTheData takes a cluster down as docs/operate/aws-changes.md says.
func testDestroyKeepsTheData(t *testing.T, w *workspace) {
	w.refuses([]string{"-destroy"}, "Instance cannot be destroyed")
	steps := takeDown(w)

	// A node that stops writes its last checkpoint: it needs the other nodes, S3 and its role.
	for _, needed := range []string{
		`module.network.aws_vpc_security_group_egress_rule.node`,
		`module.network.aws_vpc_security_group_ingress_rule.private["nodes"]`,
		`module.network.aws_vpc_endpoint.s3`,
		`module.network.aws_route.internet`,
		`module.network.aws_route_table_association.this[0]`,
		`module.nodes.aws_eip.node["a"]`,
		`module.nodes.aws_iam_role_policy.node`,
		`module.nodes.aws_iam_instance_profile.node`,
	} {
		for _, node := range []string{"a", "b", "c"} {
			testOrder(t, steps, `delete_complete module.nodes.aws_autoscaling_group.node["`+node+`"]`, "delete_start "+needed)
		}
	}

	kept := map[string]bool{}
	for _, r := range w.state() {
		if kept[r.Type] = true; !strings.HasPrefix(r.Address, "module.storage.") {
			t.Errorf("%s is still there", r.Address)
		}
	}
	for _, kind := range []string{"aws_s3_bucket", "aws_s3_bucket_public_access_block", "aws_secretsmanager_secret_version"} {
		if !kept[kind] {
			t.Errorf("%s was destroyed", kind)
		}
	}
}

// testSecondTrial deletes a cluster with its data as docs/operate/aws-changes.md says, and creates
// its secrets again.
func testSecondTrial(t *testing.T, w *workspace, aws *account) {
	createCA := func() { // as the first agent does
		aws.call("secretsmanager", "/", "secretsmanager.CreateSecret", `{"Name": "ursula/ca", "SecretString": "a CA"}`)
	}
	createCA()
	first, deleteData := aws.secret("ursula/tokens"), commands(t, "Take the cluster down")[1]

	for script, reason := range map[string]string{
		deleteData:                   "still has machines",
		"../../delete-data.sh other": "does not belong to other",
	} {
		if out, err := w.tryShell(script); err == nil || !strings.Contains(out, reason) {
			t.Fatalf("%s is not refused for %q: %v\n%s", script, reason, err, out)
		}
	}
	takeDown(w)
	testRefusedDeletion(t, w, aws, deleteData)
	addVersions(aws)
	w.shell(deleteData)
	if buckets := w.shell("aws s3 ls"); buckets != "" {
		t.Errorf("buckets are left: %s", buckets)
	}

	w.apply("-target=module.storage.aws_secretsmanager_secret_version.this")
	createCA()
	if aws.secret("ursula/tokens") == first {
		t.Error("the second trial has the token of the first")
	}
}

// testRefusedDeletion lets S3 refuse to delete a version, which it reports with the status 200.
func testRefusedDeletion(t *testing.T, w *workspace, aws *account, deleteData string) {
	aws.s3(http.MethodPut, "/"+aws.bucket()+"/cold/locked", "bytes")
	aws.override("DeleteObjects", func() string {
		aws.override("DeleteObjects", nil)
		return "<DeleteResult><Error><Key>cold/locked</Key><VersionId>v1</VersionId><Code>AccessDenied</Code></Error></DeleteResult>"
	})
	out, err := w.tryShell(deleteData)
	if err == nil || !strings.Contains(out, "cold/locked\tv1\tAccessDenied") || !strings.Contains(out, "run the script again") {
		t.Fatalf("the refusal is not reported: %v\n%s", err, out)
	}
	if aws.secret("ursula/tokens") == "" {
		t.Error("the tokens were deleted before the data")
	}
}

// addVersions fills the bucket with more versions and delete markers than one request can delete.
func addVersions(aws *account) {
	bucket := "/" + aws.bucket()
	for _, key := range []string{"current", "current", "with%20a%20space"} {
		aws.s3(http.MethodPut, bucket+"/cold/"+key, "bytes")
	}
	var objects strings.Builder
	for i := range 100 {
		aws.s3(http.MethodPut, fmt.Sprint(bucket, "/cold/", i), "bytes")
		fmt.Fprintf(&objects, "<Object><Key>cold/%d</Key></Object>", i)
	}
	for range 10 { // each deletion adds a marker
		aws.s3(http.MethodPost, bucket+"?delete", "<Delete>"+objects.String()+"</Delete>")
	}
	if page := aws.s3(http.MethodGet, bucket+"?versions", ""); !strings.Contains(page, "<IsTruncated>true<") {
		aws.t.Fatal("the versions fit on one page")
	}
}

// TestDeleteDataWithoutVersioning deletes a bucket that never had version_days. A shell function
// plays Terraform's state.
func TestDeleteDataWithoutVersioning(t *testing.T) {
	t.Parallel()
	aws := newAccount(t)
	aws.s3(http.MethodPut, "/ursula-1", "<CreateBucketConfiguration><LocationConstraint>"+region+"</LocationConstraint></CreateBucketConfiguration>")
	aws.s3(http.MethodPut, "/ursula-1/cold/object", "bytes")
	state := `terraform() { printf '    %s = "%s"\n' bucket ursula-1 bucket_prefix ursula- region "$AWS_REGION"; }`
	prepare(t, "", aws.url).shell(state+"\n"+read(t, "terraform/delete-data.sh"), "ursula")
	if name := aws.bucket(); name != "" {
		t.Errorf("the bucket %s is left", name)
	}
}
