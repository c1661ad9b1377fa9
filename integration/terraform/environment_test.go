package terraform_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// deployer is a user's computer, with a checkout whose path has a space, and with settings that
// suit the user.
type deployer struct {
	*machine
	checkout string
}

// newDeployer returns a computer whose programs note each setting that reaches them and would
// change what they do.
func newDeployer(t *testing.T) *deployer {
	d := &deployer{machine: &machine{t: t, root: t.TempDir()}, checkout: "My Projects/ursula"}
	for _, script := range []string{"check.sh", "delete-data.sh", "push-image.sh", "replace-machines.sh"} {
		d.program(d.checkout+"/terraform/"+script, read(t, "terraform/"+script))
	}
	write(t, filepath.Join(d.root, "calls"), "")
	write(t, filepath.Join(d.root, "home/.config/ursula/contexts.json"), "damaged")

	// An absent variable would leave the choice to the CLI's configuration file.
	d.program("aws", `
settings="${AWS_PAGER-absent} $AWS_CLI_AUTO_PROMPT $AWS_DEFAULT_OUTPUT $AWS_CLI_ERROR_FORMAT $AWS_CLI_OUTPUT_ENCODING $AWS_CLI_FILE_ENCODING"
[[ $settings == ' off text legacy UTF-8 UTF-8' && $AWS_PROFILE == mine ]] || echo "WRONG: aws $2 with $settings" >>"$ROOT/calls"
echo "aws $2" >>"$ROOT/calls"
case $2 in
get-secret-value) echo '# `+checkedToken+`' ;;
describe-auto-scaling-groups) echo i-a ;;
describe-repositories) echo registry/ursula ;;
esac`)
	d.program("terraform", `
[[ -z ${!TF_CLI_ARGS*} && $TF_WORKSPACE == mine ]] || echo "WRONG: terraform with ${!TF_*}" >>"$ROOT/calls"
printf '    %s = "%s"\n' bucket u-1 bucket_prefix u- region eu-west-1
echo '`+strings.ReplaceAll(checkedSingleNode, "URL", checkedEndpoint(t, ""))+`'`)
	d.program("go", `[[ -d $2 && $GOWORK == off ]] && cat >/dev/null && echo "${*:4}" >>"$ROOT/calls"`)
	return d
}

// install lays a program ursula at a path, or on the PATH.
func (d *deployer) install(path, name string) {
	d.program(path, `
[[ $2 != --help ]] || exit 0
[[ ${!URSULA_*} == URSULA_TOKEN && ! -e $XDG_CONFIG_HOME/ursula && ! -e $HOME/.config ]] || echo "WRONG: ursula with ${!URSULA_*}" >>"$ROOT/calls"
echo "ursula of `+name+`" >>"$ROOT/calls"`)
}

// try runs a command in the checkout, and returns its output, followed by the calls of programs.
func (d *deployer) try(command string) string {
	d.t.Helper()
	cmd := exec.CommandContext(d.t.Context(), "bash", "-c", command)
	home := filepath.Join(d.root, "home")
	cmd.Dir = filepath.Join(d.root, d.checkout)
	cmd.Env = append(isolated(unreachable), "ROOT="+d.root, "PATH="+filepath.Join(d.root, "doubles")+":"+os.Getenv("PATH"),
		"HOME="+home, "XDG_CONFIG_HOME="+home+"/.config", "CDPATH=.", "AWS_PROFILE=mine", "AWS_CLI_AUTO_PROMPT=on",
		"TF_WORKSPACE=mine", "TF_CLI_ARGS=-input=false", "TF_CLI_ARGS_output=-json", "URSULA_CONTEXT=gone", "URSULA_TOKEN=")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		d.t.Fatal(err)
	}
	return string(out) + d.read("calls")
}

func TestScriptsIgnoreTheUsersSettings(t *testing.T) {
	for command, want := range map[string]string{
		"terraform/check.sh --wait 0":         "ursula of the checkout",
		"terraform/delete-data.sh u":          "aws rb",
		"terraform/push-image.sh":             "My Projects/ursula/dist/ursula-1-linux-arm64.image.tar registry/ursula:1",
		"terraform/replace-machines.sh u a b": "node b: i-a has taken its place",
	} {
		d := newDeployer(t)
		d.install(d.checkout+"/bin/ursula", "the checkout")
		write(t, filepath.Join(d.root, d.checkout, "dist/ursula-1-linux-arm64.image.tar"), "")
		write(t, filepath.Join(d.root, d.checkout, "infra/release/go.mod"), "")
		if out := d.try(command); !strings.Contains(out, want) || strings.Contains(out, "WRONG") {
			t.Errorf("%s: want %q:\n%s", command, want, out)
		}
	}
}

func TestDeleteDataRefusesAnotherStateFile(t *testing.T) {
	out := newDeployer(t).try("TF_CLI_ARGS_state_show=-state=other terraform/delete-data.sh u")
	if !strings.Contains(out, "TF_CLI_ARGS_state_show selects a state file") || strings.Contains(out, "aws ") {
		t.Error(out)
	}
}

func TestCheckFindsTheProgram(t *testing.T) {
	d := newDeployer(t)
	finds := func(want string) {
		t.Helper()
		if out := d.try("terraform/check.sh --wait 0"); !strings.Contains(out, want) {
			t.Errorf("want %q:\n%s", want, out)
		}
	}
	d.program("ursula", "exit 2") // a release without the command check
	finds("run make build")
	for _, place := range [][2]string{
		{"home/.local/bin/ursula", "make install"}, {"ursula", "the PATH"}, {d.checkout + "/bin/ursula", "make build"},
	} {
		d.install(place[0], place[1])
		finds("ursula of " + place[1])
	}
}
