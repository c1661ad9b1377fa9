package agent

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"ursula/control/agent/datadir"
)

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("%s: %v, want %q", what, err, text)
	}
}

// wantNoCancel tries to cancel on this machine, and on another one that gives this one up.
func (s *lostSite) wantNoCancel(text string) {
	s.t.Helper()
	before, other := s.files(), s.recovery()
	other.Node, other.Data.Path = "b", s.t.TempDir()
	wantError(s.t, "cancel", s.recovery().Cancel(s.t.Context(), nil), text)
	wantError(s.t, "cancel elsewhere", other.Cancel(s.t.Context(), []string{"a"}), text)
	if _, record := s.identity(); record.Pending.ID == "" || !maps.Equal(before, s.files()) {
		s.t.Fatalf("files %q, record %+v", s.files(), record)
	}
}

func TestARecoveryIsNotUndoneAfterTheTakeover(t *testing.T) {
	admin := startingNode(t)
	for _, failure := range []error{nil, errors.New("the disk is full")} {
		for n, died := 1, true; died; n++ {
			s := newLostSite(t, admin)
			s.failure, s.touch = failure, func(retiringFunc) { s.store = "old-2" }
			died = s.killAt(n, s.recover)
			if id, _ := s.identity(); s.store == "old-1" || id.Cluster != "one" {
				continue
			}
			s.wantNoCancel("has been taken over")
			if failure != nil { // the repetition finds the new identity from its start
				wantError(t, "repetition", s.recover(), "the nodes stay stopped")
				s.wantNoCancel("has been taken over")
			}
			s.failure = nil
			if err := s.recover(); err != nil {
				t.Fatalf("killed at change %d: %v", n, err)
			}
			s.wantRecovered(n)
		}
	}
}

func TestARecoveryIsNotUndoneWhileTheStoreCannotBeRead(t *testing.T) {
	s := newLostSite(t, startingNode(t))
	s.failure, s.touch = errors.New("no answer"), func(retiringFunc) { s.storeError = errors.New("unreachable") }
	wantError(t, "recovery", s.recover(), "the nodes stay stopped")
	s.wantNoCancel("unreachable")
	s.storeError = nil
	if err := s.recovery().Cancel(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	s.wantUnchanged(0)
}

func TestRetiredObjectsCanBeBroughtBack(t *testing.T) {
	const retired = "s3://b/cold/retired/old-1"
	admin, advice := startingNode(t), "ursula agent recover --from "+retired+" --force"
	from, back := Request{From: "s3://b/other", Force: true}, Request{From: retired, Force: true}
	for _, failure := range []error{nil, errors.New("an object is damaged")} {
		for n, died := 1, true; died; n++ {
			s := newLostSite(t, admin)
			s.failure, s.touch = failure, func(retiring retiringFunc) {
				if err := retiring("s3://b/cold/retired/" + s.store); err != nil {
					t.Fatal(err)
				}
				s.store = "copy-of-" + s.store
			}
			died = s.killAt(n, func() error { return s.request(from) })
			if id, _ := s.identity(); s.store == "old-1" || id.Cluster != "one" {
				continue
			}
			s.wantNoCancel(advice)
			if failure != nil {
				wantError(t, "repetition", s.request(from), advice)
				wantError(t, "the newest state", s.recover(), advice)
				wantError(t, "a backup", s.request(Request{Backup: "b", Force: true}), advice)
				s.wantNoCancel(advice)
			}
			s.failure = nil
			if err := s.request(back); err != nil {
				t.Fatalf("killed at change %d: %v", n, err)
			}
			if _, record := s.identity(); record.Source != back.Source() || record.Pending != (Attempt{}) || s.files()["previous/old/journal/1"] != "appends" {
				t.Fatalf("killed at change %d: files %q, record %+v", n, s.files(), record)
			}
		}
	}
}

func TestAMachineCanLeaveARecoveryThatAnotherHasTakenOver(t *testing.T) {
	s := newLostSite(t, startingNode(t))
	r, pending := s.recovery(), Attempt{ID: "later", Node: "b", Store: "old-0", Retired: "s3://b/cold/retired/old-0"}
	err := errors.Join(
		r.objects().write(t.Context(), recordKey, "", Record{Pending: pending}),
		r.Data.Save(datadir.Journal{Stage: datadir.Built, Aside: "old", Attempt: "earlier", Disk: "new"}),
		r.Cancel(t.Context(), nil))
	if _, record := s.identity(); err != nil || record.Pending != pending || !maps.Equal(s.files(), oldFiles()) {
		t.Errorf("%v; files %q, record %+v", err, s.files(), record)
	}
}
