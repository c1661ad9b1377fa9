package terraform_test

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testVersions checks what terraform.tfvars.example has set in S3, and the ways to turn it off.
func testVersions(t *testing.T, w *workspace, aws *account) {
	bucket := "/" + aws.bucket()
	applied := aws.s3(http.MethodGet, bucket+"?versioning", "")
	if !strings.Contains(applied, "<Status>Enabled<") {
		t.Errorf("versioning is not enabled: %s", applied)
	}
	applied = aws.s3(http.MethodGet, bucket+"?lifecycle", "")
	for element, want := range map[string]bool{"<NoncurrentDays>2<": true, "<ExpiredObjectDeleteMarker>true<": true, "<Days>": false, "<Date>": false} {
		if got := strings.Contains(applied, element); got != want {
			t.Errorf("the lifecycle has %s: %v, want %v\n%s", element, got, want, applied)
		}
	}

	changes := w.plan("-var", "version_days=0")
	slices.Sort(changes)
	want := []string{"update module.storage.aws_s3_bucket_lifecycle_configuration.this", "update module.storage.aws_s3_bucket_versioning.this[0]"}
	if !slices.Equal(changes, want) {
		t.Errorf("turning versions off changes %q, want %q", changes, want)
	}

	unset := w.top + "/unset.tfvars"
	write(t, unset, "version_days = null\n")
	w.refuses([]string{"-target=module.storage", "-var-file", unset}, "Instance cannot be destroyed", "set version_days = 0")
}

// testRolesCannotTouchVersions checks that no applied policy allows more in S3 than the use of
// current objects, or a way to more rights. Reading or deleting a version, and changing the
// bucket's versioning, lifecycle or policy, are all actions of their own.
func testRolesCannotTouchVersions(t *testing.T, state []resource) {
	for _, address := range []string{"module.nodes.aws_iam_role_policy.", "module.edge[0].aws_iam_role_policy.", "module.lambda[0].aws_iam_role_policy."} {
		if !slices.ContainsFunc(state, func(r resource) bool { return strings.HasPrefix(r.Address, address) }) {
			t.Errorf("there is no %s*", address)
		}
	}
	harmless := []string{"s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"}
	sensitive := regexp.MustCompile(`(?i)^(s3|iam|sts):|[*?]`)
	for _, r := range state {
		switch r.Type {
		case "aws_iam_role_policy", "aws_s3_bucket_policy":
			for _, action := range allowedActions(t, r.text("policy")) {
				if sensitive.MatchString(action) && !slices.Contains(harmless, action) {
					t.Errorf("%s allows %s", r.Address, action)
				}
			}
		case "aws_iam_role":
			if managed, _ := r.Values["managed_policy_arns"].([]any); len(managed) > 0 {
				t.Errorf("%s has policies that this test cannot read: %v", r.Address, managed)
			}
		default:
			if strings.HasPrefix(r.Type, "aws_iam_") && r.Type != "aws_iam_instance_profile" {
				t.Errorf("%s may grant rights that this test cannot read", r.Address)
			}
		}
	}
}

// allowedActions returns the actions of a policy's Allow statements. NotAction counts as "*".
func allowedActions(t *testing.T, document string) (actions []string) {
	t.Helper()
	var policy struct {
		Statement []struct {
			Effect string
			Action any
		}
	}
	if err := json.Unmarshal([]byte(document), &policy); err != nil {
		t.Fatal(err)
	}
	for _, statement := range policy.Statement {
		if statement.Effect == "Deny" {
			continue
		}
		switch action := statement.Action.(type) {
		case string:
			actions = append(actions, action)
		case []any:
			for _, name := range action {
				actions = append(actions, name.(string))
			}
		default:
			actions = append(actions, "*")
		}
	}
	return actions
}
