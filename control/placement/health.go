package placement

import (
	"strings"
	"time"
)

// Health is everything that can be wrong with a server. The watchdog, the monitor of the object
// store and the reconciler each fill in their part. It is zero while a member starts.
type Health struct {
	// Unfit says why the member must not lead: it is suspended, under disk pressure or stopping.
	// Only Warns and Full interpret the text. Reports and statuses encode it beside the rest.
	Unfit string `json:"-"`
	// CutOff means that the member reaches fewer leaders than the others do. Only the member itself
	// knows that.
	CutOff    bool `json:"-"`
	Condition `json:"condition,omitzero"`

	Store StoreState `json:"store,omitempty"`
	// StoreError is the latest error, while the store is failing.
	StoreError   string    `json:"store_error,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"` // start of the current failure

	// Lag is the age in seconds of the oldest change that is not yet in the object store. It covers
	// the groups that this member leads. It also covers the groups for which this member has a
	// replica but knows no leader, because no leader reports the lag of those groups.
	//
	// LagLimit is the Lag above which checkpoints count as overdue. It is 0 if checkpoints are off.
	Lag      int64 `json:"store_lag_seconds"`
	LagLimit int64 `json:"store_lag_limit_seconds,omitempty"`

	// MissingObjects describes the cold objects that are needed but are missing or damaged.
	MissingObjects Damage `json:"missing_objects,omitzero"`
	// SuspectedObjects counts the reports of damage that the member has yet to confirm or clear.
	SuspectedObjects int64 `json:"suspected_objects,omitempty"`
	// ArchivedObjects and RefusedObjects describe the objects that exist, but that the member has
	// failed to read although its store works.
	ArchivedObjects Damage `json:"archived_objects,omitzero"`
	RefusedObjects  Damage `json:"refused_objects,omitzero"`
	// DamagedRoots covers the damaged or missing objects that describe checkpoints.
	DamagedRoots Damage `json:"damaged_roots,omitzero"`
	// Certificate is the certificate that needs attention first.
	Certificate Certificate `json:"certificate,omitzero"`

	// AutomaticBackups counts the backups that a loss or a restore has left in the groups that this
	// member leads.
	AutomaticBackups int64 `json:"automatic_backups,omitempty"`
	// Backups is zero unless this member has a schedule for backups.
	Backups BackupSchedule `json:"backup_schedule,omitzero"`
	// DeletionsOverdue says why a group that this member leads keeps objects beyond their deadline.
	// The text is only for display.
	DeletionsOverdue string `json:"deletions_overdue,omitempty"`
	// HeartbeatFailing means that this member should write the store's heartbeat, and keeps failing
	// to.
	HeartbeatFailing bool `json:"heartbeat_failing,omitempty"`

	// UnusableFiles names the files and secrets that could prevent a restart. The text is only for
	// display.
	UnusableFiles string `json:"unusable_files,omitempty"`
}

// These begin Health.Unfit. Other members interpret them, so they are part of the wire format.
const (
	underPressure = "disk pressure: "
	roomLeft      = underPressure + "the disk has "
)

// Stopping is the Health.Unfit of a member that was told to stop.
const Stopping = "it is stopping"

// Warns reports whether the member is under disk pressure, but still stores entries.
func (h Health) Warns() bool { return strings.HasPrefix(h.Unfit, roomLeft) }

// Full reports whether the member refuses entries because of disk pressure.
func (h Health) Full() bool { return strings.HasPrefix(h.Unfit, underPressure) && !h.Warns() }

// Dependable reports whether groups can expect the member to store their next entries: it is not
// full, suspended or stopping.
func (h Health) Dependable() bool { return h.Unfit == "" || h.Warns() }

// StoreState says whether a server's object store works. It is empty while the server starts.
type StoreState string

// The states of an object store.
const (
	StoreOK       StoreState = "ok"       // no failure is known
	StoreVerified StoreState = "verified" // the store has just accepted a write
	// StoreFailing means that requests have failed for some seconds, or many of them fail.
	StoreFailing    StoreState = "failing"
	StoreRecovering StoreState = "recovering" // requests succeed again, but failed until recently
)

// Damage counts objects that cannot be read.
type Damage struct {
	Count int64  `json:"count"`
	First string `json:"first,omitempty"` // key of one of them, if it is known
}

// BackupSchedule is a member's settings for scheduled backups, and what it knows of the last one.
type BackupSchedule struct {
	Interval int64     `json:"interval_seconds"`
	Keep     int       `json:"keep"`
	Last     time.Time `json:"last,omitzero"`     // when the newest intact one was requested
	Overdue  bool      `json:"overdue,omitempty"` // also if none is intact
	// Absent describes the last known schedules of members that are down, if they differ from this
	// one. The text is only for display.
	Absent string `json:"absent,omitempty"`
}

// Certificate is a certificate that a server depends on.
type Certificate struct {
	Use     string    `json:"use"` // "clients" or "cluster"
	Subject string    `json:"subject"`
	Expires time.Time `json:"expires"`
	// Expiring means that the certificate has expired, or should have been renewed by now.
	Expiring bool `json:"expiring,omitempty"`
}

// Late reports whether checkpoints are overdue.
func (h Health) Late() bool { return h.LagLimit > 0 && h.Lag > h.LagLimit }

// Stored says how much of a group's Raft log is reflected in the object store, and how old the
// first change after that point is.
type Stored struct {
	Index uint64 `json:"index"` // all changes up to this log index are stored
	// Oldest is the time of the first later change in Unix milliseconds, 0 for none.
	Oldest int64 `json:"oldest,omitempty"`
}

// Avoided reports whether a member should not be made a leader because its access to the shared
// object store is failing or has only just recovered.
//
// The result is always false for a member that keeps cold objects on its own disk instead of in a
// shared store. As a leader, such a member also writes each object to the other members' disks, so
// it does not rely on its own store alone.
func Avoided(c Cold, h Health) bool {
	return c.Store != "" && (h.Store == StoreFailing || h.Store == StoreRecovering)
}

// NeedsStoreCheck reports whether some member leads groups while its requests to the shared object
// store fail. All members should then test their own access to the store, so that those groups can
// get a leader whose access works.
func (s Status) NeedsStoreCheck() bool {
	for _, m := range s.Members {
		if m.Leads > 0 && m.Cold.Store != "" && m.Health.Store == StoreFailing {
			return true
		}
	}
	return false
}

// LockedOut reports whether the member's access to its shared object store has been failing ever
// since its process started, for example because of wrong credentials.
//
// Health.Store shows only that access is failing now. Cold.Unseen, the number of groups whose
// objects the member has not checked, shows that access has never worked: it stays above 0 until
// the process's first successful write to the store.
func (m MemberStatus) LockedOut() bool {
	return m.Cold.Store != "" && m.Cold.Unseen > 0 && m.Health.Store == StoreFailing
}

// StoreLag returns the age of the oldest change in the cluster that is not in the object store. The
// second result is false if no member writes checkpoints.
func (s Status) StoreLag() (lag time.Duration, known bool) {
	for _, m := range s.Members {
		lag, known = max(lag, time.Duration(m.Health.Lag)*time.Second), known || m.Health.LagLimit > 0
	}
	return lag, known
}

// FirstCertificate returns the certificate that expires first and the id of its member. The id is
// "" if no member has a certificate.
func (s Status) FirstCertificate() (id string, first Certificate) {
	for _, m := range s.Members {
		if c := m.Health.Certificate; !c.Expires.IsZero() && (id == "" || c.Expires.Before(first.Expires)) {
			id, first = m.ID, c
		}
	}
	return id, first
}
