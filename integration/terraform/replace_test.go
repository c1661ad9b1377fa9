package terraform_test

import (
	"strings"
	"testing"
)

// TestMachinesAreReplacedOneByOne runs terraform/replace-machines.sh. The cluster is healthy only
// at every third question. No machine is launched while the old one has the network interface.
func TestMachinesAreReplacedOneByOne(t *testing.T) {
	m := &machine{t: t, root: t.TempDir()}
	m.program("sleep", "")
	m.program("aws", `
case "$1 $2" in
"autoscaling describe-auto-scaling-groups") echo "i-${4#ursula-}" ;;
"autoscaling terminate-instance-in-auto-scaling-group") echo "end $4" >>"$ROOT/calls" ;;
"autoscaling suspend-processes" | "autoscaling resume-processes") echo "${2%-processes} $6 of $4" >>"$ROOT/calls" ;;
"ec2 wait") echo "gone $5" >>"$ROOT/calls" ;;
"ssm send-command") echo command ;;
"ssm wait")
    asked=$(($(cat "$ROOT/asked" 2>/dev/null || echo 0) + 1))
    echo "$asked" >"$ROOT/asked"
    ((asked % 3 == 0)) || exit 255
    echo "healthy, says $5" >>"$ROOT/calls" ;;
esac`)
	m.run("set -- ursula a b c\n" + read(t, "terraform/replace-machines.sh"))

	want := []string{"resume Launch of ursula-a", "resume Launch of ursula-b", "resume Launch of ursula-c"}
	for _, step := range [][2]string{{"a", "b"}, {"b", "c"}, {"c", "a"}} {
		asked := "healthy, says i-" + step[1]
		want = append(want, asked, "suspend Launch of ursula-"+step[0], "end i-"+step[0], "gone i-"+step[0], "resume Launch of ursula-"+step[0], asked)
	}
	if got := strings.TrimSpace(m.read("calls")); got != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

func TestAnInterruptedReplacementResumesLaunches(t *testing.T) {
	for name, interruption := range map[string]string{"failure": "exit 255", "signal": `kill -TERM "$PPID"`} {
		m := &machine{t: t, root: t.TempDir()}
		m.program("aws", `
case "$1 $2" in
"autoscaling describe-auto-scaling-groups") echo "i-${4#ursula-}" ;;
"autoscaling suspend-processes" | "autoscaling resume-processes") echo "${2%-processes} $4" >>"$ROOT/calls" ;;
"ec2 wait") `+interruption+` ;;
esac`)
		m.program("replace-machines", read(t, "terraform/replace-machines.sh"))
		m.run("if replace-machines ursula a b c; then exit 1; fi")
		if calls := m.read("calls"); !strings.HasSuffix(calls, "suspend ursula-a\nresume ursula-a\n") {
			t.Errorf("after a %s:\n%s", name, calls)
		}
	}
}

// TestNoReplacementCostsAQuorum gives the script a status, and sees whether it ends the machine of
// node a.
func TestNoReplacementCostsAQuorum(t *testing.T) {
	const absent = " is wanted, but is not a member"
	// Require the secret, as with a rule for administer.
	const needsSecret = "[[ $* == *' --secret-file /var/lib/ursula/admin-secret'* ]] || exit 1\n"
	for name, row := range map[string]struct {
		verdict, voters string
		ends, goesOn    bool
	}{
		"all vote":                        {"healthy", "a,b,c", true, true},
		"one of three is absent":          {"not healthy: node c" + absent, "a,b", false, false},
		"0.6 does not notice that":        {"healthy", "a,b", false, false},
		"the only copy":                   {"healthy", "a", false, false},
		"one of four is absent":           {"not healthy: node d" + absent, "a,b,c", true, true},
		"the node is absent":              {"not healthy: node a" + absent, "b,c", true, false},
		"0.6 does not notice its absence": {"healthy", "b,c,d", true, false},
		"the node is dead":                {"not healthy: node a does not answer", "a,b,c", true, false},
		"another is dead":                 {"not healthy: node c does not answer", "a,b,c", false, false},
		"another is slow":                 {"not healthy: node c: it is slow: its syncs take 250ms", "a,b,c", true, true},
		"another is behind":               {"not healthy: node c has caught up in 0 of 1 groups", "a,b,c", false, false},
		"another is low on space":         {"not healthy: node c: it is under disk pressure, but stores entries", "a,b,c", true, true},
		"another may be full":             {"not healthy: node c: it is under disk pressure", "a,b,c", false, false},
		"both are dead":                   {"not healthy: nodes a, c do not answer", "a,b,c", false, false},
		"the node that is asked is down":  {},
	} {
		m := &machine{t: t, root: t.TempDir()}
		m.program("ursula", "exit 1")
		if row.verdict != "" {
			members := "\n\nNODE STATE\n" + strings.ReplaceAll(row.voters, ",", " active\n") + " active"
			m.program("ursula", needsSecret+"echo '"+row.verdict+members+"\n\nGROUP LEADER VOTERS LEARNERS LAG\n0 b "+row.voters+" - 0'")
		}
		m.program("sleep", "exit 1") // ends the script when it waits
		m.program("aws", `
case "$1 $2" in
"autoscaling describe-auto-scaling-groups") echo "i-${4#ursula-}" ;;
"autoscaling "*) echo "$2 $4" >>"$ROOT/calls" ;;
"ssm send-command") line=${10#*\"}; sh -c "${line%\"*}" >&2; echo $? ;;
"ssm wait") exit "$7" ;;
esac`)
		m.program("replace-machines", read(t, "terraform/replace-machines.sh"))
		m.run("replace-machines ursula a b c || true")
		if calls := m.read("calls"); strings.Contains(calls, "group i-a") != row.ends || strings.Contains(calls, "hook ursula-a") != row.goesOn {
			t.Errorf("%s:\n%s", name, calls)
		}
	}
}
