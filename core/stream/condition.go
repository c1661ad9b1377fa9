package stream

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ursula/core/base/feature"
)

// ErrPrecondition means that a command's Condition does not hold.
var ErrPrecondition = errors.New("precondition failed")

// AnyTag in a Condition matches every entity tag.
const AnyTag = "*"

// Condition holds the If-Match and If-None-Match entity tags (ETags) of a command. An append or a
// delete compares them with the stream's tag. OpAttributes compares them with the tag of the
// stream's attributes.
//
// The state machine compares tags as text. Replicas that formatted tags differently would reach
// different results, so the tag formats cannot change without a new feature version.
type Condition struct {
	Match     []string // if not empty, the current tag must be one of these
	NoneMatch []string // the current tag must be none of these
}

// Check returns an error that wraps ErrPrecondition unless the condition holds for the current tag.
// A nil condition always holds.
func (c *Condition) Check(current string) error {
	listed := func(tags []string) bool { return slices.Contains(tags, current) || slices.Contains(tags, AnyTag) }
	switch {
	case c == nil:
		return nil
	case len(c.Match) > 0 && !listed(c.Match):
		return fmt.Errorf("%w: If-Match does not list the current ETag, %s", ErrPrecondition, current)
	case listed(c.NoneMatch):
		return fmt.Errorf("%w: If-None-Match matches the current ETag, %s", ErrPrecondition, current)
	}
	return nil
}

// Version identifies the content of a stream. It changes with every append, when the stream is
// closed, and when the stream is replaced by a new one of the same name. It never returns to an
// earlier value.
type Version struct {
	Incarnation uint64 // see Info.CurrentIncarnation
	Tail        uint64
	Closed      bool
}

// Tag returns the version's entity tag (ETag). A read that returns the whole stream at this version
// has the same ETag.
func (v Version) Tag() string {
	tag := strconv.AppendUint(append(make([]byte, 0, 48), '"'), v.Incarnation, 10)
	tag = strconv.AppendUint(append(tag, ":0:"...), v.Tail, 10)
	if v.Closed {
		tag = append(tag, ":c"...)
	}
	return string(append(tag, '"'))
}

// Version returns the stream's current version.
func (i *Info) Version() Version { return Version{i.CurrentIncarnation(), i.Tail, i.Closed} }

// AttributesTag returns the entity tag of a stream's normalized attributes. Pass the stream's
// current incarnation, from Info.CurrentIncarnation.
func AttributesTag(incarnation uint64, attributes string) string {
	sum := sha256.Sum256([]byte(attributes))
	return fmt.Sprintf(`"%d:a:%x"`, incarnation, sum[:16])
}

// CheckAttributes checks a condition on the stream's attributes. It also accepts their tags from
// the stream's earlier incarnations, because an append can begin a new one.
func (i *Info) CheckAttributes(c *Condition) error {
	current := AttributesTag(i.CurrentIncarnation(), i.Attributes)
	_, content, _ := strings.Cut(current, ":")
	updated := func(tags []string) []string {
		tags = slices.Clone(tags)
		for n, tag := range tags {
			number, rest, _ := strings.Cut(strings.TrimPrefix(tag, `"`), ":")
			incarnation, err := strconv.ParseUint(number, 10, 64)
			if err == nil && rest == content && i.ID <= incarnation && incarnation < i.CurrentIncarnation() {
				tags[n] = current
			}
		}
		return tags
	}
	return (&Condition{Match: updated(c.Match), NoneMatch: updated(c.NoneMatch)}).Check(current)
}

// checkAttributes checks the condition of an OpAttributes.
func (m *Machine) checkAttributes(s *state, c *Condition) error {
	switch {
	case c == nil:
		return nil
	case m.featureVersion < feature.Renewal:
		return c.Check(AttributesTag(s.currentIncarnation(), s.attributes()))
	}
	info := s.info()
	info.Attributes = s.attributes()
	return info.CheckAttributes(c)
}

// Version returns the Version that the stream had right after the command that produced r. The
// command must be a create, an append, a change of attributes, or one whose Condition failed. For
// these, r.Next is the stream's tail.
//
// ok is false if r does not tell the stream's incarnation, because r.Info is nil and r.Next has the
// offset format of release 0.1.
func (r *Result) Version() (v Version, ok bool) {
	v = Version{r.Next.Incarnation, r.Next.Position, r.Closed}
	if r.Info != nil {
		v.Incarnation = r.Info.CurrentIncarnation()
	}
	return v, v.Incarnation != LegacyIncarnation
}

// versioned adds the stream's Info to the result of an append, if the node that answers the client
// needs it to compute the ETag. The ETag includes the stream's current incarnation (see
// Info.CurrentIncarnation). Result.Version takes that from the Info, or from the offset r.Next if
// there is no Info.
//
// The Info is added in two cases:
//   - The incarnation in r.Next is not the current one. That happens for a stream migrated from
//     release 0.1, and for a fork or a restored stream that has not grown yet.
//   - The append added no bytes (grew is false). For such an append, a node of release 0.10
//     sends an ETag only if there is an Info.
func (s *state) versioned(r Result, grew bool) Result {
	if !grew || s.history != nil && r.Next.Incarnation != s.currentIncarnation() {
		r.Info = s.infoPointer()
	}
	return r
}

// checkCondition compares a command's If-Match and If-None-Match tags with the stream's ETag.
func (s *state) checkCondition(c *Command) error {
	if c.If == nil {
		return nil
	}
	return c.If.Check(Version{s.currentIncarnation(), s.tail, s.closed}.Tag())
}

// conditionFailed returns the result of a command that checkCondition has refused. The result's
// Info has everything that the caller needs to compute the current ETag for the response.
func (s *state) conditionFailed(c *Command, err error) Result {
	r := Result{Err: err, Next: s.at(s.tail), Closed: s.closed, Records: s.recordsSince(s.records), Info: s.infoPointer()}
	if c.Op == OpAttributes {
		r.Info.Attributes = s.attributes()
	}
	return r
}

// conditional reports whether the command, or an append in it, has a condition.
func (c *Command) conditional() bool {
	for i := range c.Appends {
		if c.Appends[i].If != nil {
			return true
		}
	}
	return c.If != nil
}

func appendCondition(dst []byte, c *Condition) []byte {
	return appendStrings(appendStrings(dst, c.Match), c.NoneMatch)
}

func (d *Decoder) condition() *Condition {
	return &Condition{Match: d.strings(), NoneMatch: d.strings()}
}
