package admin

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

// ErrNoStatus means that a status is empty, as that of a node that has just started. It proves
// nothing about any member or group.
var ErrNoStatus = errors.New("the node does not know the members and groups yet")

// Healthy is reached when every group has a leader, and every member is reachable, may lead or is
// draining, is a caught-up voter of its assigned groups, and has all obtainable cold objects. It
// reports only the likely root cause: unreachable members before leaderless groups, and those
// before lagging members.
//
// It is about replication among the members only. Problems adds absent nodes, mismatched voters,
// slowness, the object store and certificates, which must not keep a rollout from bringing their
// fix.
func Healthy(s Status) (bool, string) {
	for _, check := range []func(Status) string{unreachableMembers, leaderless, unhealthyMember, unsettled} {
		if why := check(s); why != "" {
			return false, why
		}
	}
	if len(s.Members) == 0 || len(s.Groups) == 0 {
		return false, ErrNoStatus.Error()
	}
	return true, "all is well"
}

func unreachableMembers(s Status) string {
	var silent []string
	for _, m := range s.Members {
		if !m.Reachable {
			silent = append(silent, m.ID)
		}
	}
	switch len(silent) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("node %s does not answer", silent[0])
	}
	return fmt.Sprintf("nodes %s do not answer", strings.Join(silent, ", "))
}

func leaderless(s Status) string {
	count := 0
	for _, g := range s.Groups {
		if g.Leader == "" {
			count++
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d groups have no leader", count, len(s.Groups))
}

func unhealthyMember(s Status) string {
	if m, why := firstUnhealthy(s); why != "" {
		return fmt.Sprintf("node %s %s", m.ID, why)
	}
	return ""
}

func firstUnhealthy(s Status) (m placement.MemberStatus, why string) {
	for _, m := range s.Members {
		if why := memberProblem(m, groupsOf(s, m.ID)); why != "" {
			return m, why
		}
	}
	return m, ""
}

// namedUnfit returns the id of the member that Healthy calls unfit, or "".
func namedUnfit(s Status) string {
	if m, _ := firstUnhealthy(s); established(m) && m.Health.Unfit != "" && unreachableMembers(s) == "" && leaderless(s) == "" {
		return m.ID
	}
	return ""
}

// established reports whether a member is neither joining nor leaving.
func established(m placement.MemberStatus) bool {
	return m.State == membership.Active || m.State == membership.Draining
}

// groupsOf counts the groups assigned to a member.
func groupsOf(s Status, id string) (n int) {
	for _, g := range s.Groups {
		if slices.Contains(s.Replicas(g), id) {
			n++
		}
	}
	return n
}

func memberProblem(m placement.MemberStatus, groups int) string {
	switch {
	case !established(m):
		return fmt.Sprintf("is %s", m.State)
	case m.Health.Unfit == placement.Stopping:
		return "is stopping"
	case m.Health.Unfit != "":
		return fmt.Sprintf("is unfit: %s", m.Health.Unfit)
	case m.Votes < groups:
		return fmt.Sprintf("is a voter of %d of %d groups", m.Votes, groups)
	case m.CaughtUp < groups:
		return fmt.Sprintf("has caught up in %d of %d groups", m.CaughtUp, groups)
	case m.LockedOut():
		return "has not reached its object store since its start"
	case !m.Cold.Complete():
		return m.Cold.String()
	}
	return ""
}

func unsettled(s Status) string {
	for _, g := range s.Groups {
		if !g.Settled || len(g.Voters) != len(s.Replicas(g)) {
			return fmt.Sprintf("group %d is not settled: leader %q, voters %v", g.ID, g.Leader, g.Voters)
		}
	}
	return ""
}

// mismatches describes the groups whose replicas disagree about the voters, and names the first.
func mismatches(s Status) string {
	groups := slices.DeleteFunc(slices.Clone(s.Groups), func(g placement.GroupStatus) bool { return len(g.Mismatched) == 0 })
	if len(groups) == 0 {
		return ""
	}
	g := groups[0]
	return fmt.Sprintf("replicas disagree about the voters in %d of %d groups: in group %d, leader %s differs from %s; see docs/operate/troubleshooting-cluster.md",
		len(groups), len(s.Groups), g.ID, g.Leader, strings.Join(g.Mismatched, ", "))
}

// Departed reports whether the node that sent the status has left the cluster. It then knows
// nothing newer about it.
func (s Status) Departed() bool {
	_, member := s.Member(s.Node)
	return !member && s.Node != "" && len(s.Members) > 0
}

// Problems lists everything that needs an operator: what Healthy finds, absent nodes, mismatched
// voters, and what is wrong with the members' disks, speed, object stores and certificates. A
// status is shown as healthy only if there is none.
func Problems(s Status) []string {
	problems := []string{}
	for _, id := range s.Absent {
		problems = append(problems, Absence(id))
	}
	if why := mismatches(s); why != "" {
		problems = append(problems, why)
	}
	// Healthy names one cause, and a warning must not hide a worse one.
	unwarned := ignoreUnfit(s, warns)
	named := namedUnfit(unwarned)
	for _, m := range s.Members {
		if why := m.Health.Problem(); why != "" && m.ID != named {
			problems = append(problems, "node "+m.ID+": "+printable(why))
		}
		for _, p := range HealthProblems(m.Health) {
			problems = append(problems, "node "+m.ID+": "+p)
		}
	}
	if s.Departed() {
		return []string{fmt.Sprintf("node %s is not a member any more: ask another node", s.Node)}
	}
	if down := leaderless(s); down != "" && unreachableMembers(s) != "" {
		// Healthy names only the cause.
		problems = append([]string{down + ", so their streams are unavailable"}, problems...)
	}
	if ok, why := Healthy(unwarned); !ok {
		problems = append([]string{why}, problems...)
	}
	return problems
}

// Absence describes a node that is wanted and is not a member. terraform/replace-machines.sh
// matches the text.
func Absence(id string) string {
	return "node " + printable(id) + " is wanted, but is not a member: check its machine and its agent"
}

// HealthProblems lists the problems of one server, each as one line of printable text.
func HealthProblems(h placement.Health) (problems []string) {
	add := func(format string, args ...any) { problems = append(problems, printable(fmt.Sprintf(format, args...))) }
	if h.Store == placement.StoreFailing {
		add("the object store has been failing since %s: %s", utc(h.FailingSince), h.StoreError)
	}
	if h.HeartbeatFailing && h.Store != placement.StoreFailing && h.Store != placement.StoreRecovering {
		add("the heartbeat cannot be written (see the log): the object store may limit the versions of a key")
	}
	if h.Late() {
		add("the oldest change that is not in the object store is %v old", time.Duration(h.Lag)*time.Second)
	}
	if d := h.MissingObjects; d.Count > 0 {
		add("missing or damaged objects: %s", damage(d))
	}
	if d := h.ArchivedObjects; d.Count > 0 {
		add("archived objects: %s; restore them, and move them to a storage class that needs no restore", damage(d))
	}
	if d := h.RefusedObjects; d.Count > 0 && h.Store != placement.StoreFailing {
		add("objects that the store refuses to deliver: %s; check their policies and encryption keys", damage(d))
	}
	if d := h.DamagedRoots; d.Count > 0 {
		add("missing or damaged manifest roots: %s", damage(d))
	}
	if h.UnusableFiles != "" {
		add("invalid or unreadable files may prevent a restart (see the log): %s", h.UnusableFiles)
	}
	if c := h.Certificate; c.Expiring {
		verb := "expires"
		if time.Now().After(c.Expires) {
			verb = "expired"
		}
		add("the TLS certificate %q (%s) %s at %s", c.Subject, c.Use, verb, utc(c.Expires))
	}
	return problems
}

func utc(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func damage(d placement.Damage) string {
	switch {
	case d.First == "":
		return strconv.FormatInt(d.Count, 10)
	case d.Count == 1:
		return d.First
	}
	return d.First + " and " + strconv.FormatInt(d.Count-1, 10) + " more"
}

// printable keeps the error text of a store from controlling a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}

// MayRestart is Healthy, except for what the restart may cure without costing a quorum. Other
// members may be locked out of their object store, or under disk pressure while they still store
// entries. The member itself may also be full or behind, because its groups do not depend on it.
//
// An absent node stands in the way only if the restart would cost a group its quorum. A cluster
// that is meant to have fewer than three nodes cannot avoid that, and may restart.
func MayRestart(id string) Goal {
	return func(s Status) (bool, string) {
		waitingHelps := len(s.Absent) > 0 && len(s.Members)+len(s.Absent) >= placement.TolerantVoters
		for _, g := range s.Groups {
			if waitingHelps && len(g.Voters) < placement.TolerantVoters && slices.Contains(g.Voters, id) {
				return false, fmt.Sprintf("group %d would have no quorum while node %s restarts; %s", g.ID, id, Absence(s.Absent[0]))
			}
		}
		s = ignoreLag(s, id)
		s = ignoreUnfit(s, func(m placement.MemberStatus) bool { return m.Health.Warns() || m.ID == id && m.Health.Full() })
		shared := shareStore(s)
		return Healthy(ignoreLockout(s, func(m placement.MemberStatus) bool { return m.ID == id || shared }))
	}
}

// Restarted is like MayRestart, but the member itself must have reached its object store. So a
// rollout of wrong credentials stops at the first node. It must not be full, and must have caught
// up unless it is slow and may never do so. MayRestart then holds back the next member.
func Restarted(id string) Goal {
	return func(s Status) (bool, string) {
		if m, _ := s.Member(id); m.Health.Slow != "" {
			s = ignoreLag(s, id)
		}
		s = ignoreUnfit(s, warns)
		shared := shareStore(s)
		return Healthy(ignoreLockout(s, func(m placement.MemberStatus) bool { return m.ID != id && shared }))
	}
}

// RestartsFirst reports whether a member should restart before the others. They may have to wait
// for one that is full or slow, and its restart may be the cure.
func (s Status) RestartsFirst(id string) bool {
	m, _ := s.Member(id)
	return m.Health.Full() || m.Health.Slow != ""
}

// CheckFeatureVersion returns an error if the cluster is below feature.Oldest. A member that
// restarts with this build would then wait for all others. An empty status proves nothing.
func (s Status) CheckFeatureVersion() error {
	if len(s.Members) == 0 || s.FeatureVersion >= feature.Oldest {
		return nil
	}
	return fmt.Errorf("the cluster has feature version %d, and a rolling upgrade to this release needs %d: %s",
		s.FeatureVersion, feature.Oldest, membership.UpgradeAdvice)
}

// shareStore reports whether all cold objects are in one store, so that no member needs the copies
// of another one.
func shareStore(s Status) bool {
	return !slices.ContainsFunc(s.Members, func(m placement.MemberStatus) bool {
		return m.Cold.Store == "" || m.Cold.Store != s.Members[0].Cold.Store || m.Cold.Moving && !m.LockedOut()
	})
}

// ignoreLockout returns a status in which the chosen members are not locked out.
func ignoreLockout(s Status, chosen func(placement.MemberStatus) bool) Status {
	s.Members = slices.Clone(s.Members)
	for i, m := range s.Members {
		if m.LockedOut() && chosen(m) {
			s.Members[i].Cold.Unseen = 0
		}
	}
	return s
}

func warns(m placement.MemberStatus) bool { return m.Health.Warns() }

// ignoreUnfit returns a status in which the chosen members are fit.
func ignoreUnfit(s Status, chosen func(placement.MemberStatus) bool) Status {
	s.Members = slices.Clone(s.Members)
	for i, m := range s.Members {
		if chosen(m) {
			s.Members[i].Health.Unfit = ""
		}
	}
	return s
}

// ignoreLag returns a status in which a member has caught up wherever it is only behind.
func ignoreLag(s Status, id string) Status {
	s.Members = slices.Clone(s.Members)
	for i, m := range s.Members {
		if m.ID == id {
			s.Members[i].CaughtUp += s.Behind(id)
		}
	}
	return s
}
