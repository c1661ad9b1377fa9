package admin_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/admin/admintest"
	"ursula/core/cold"
	"ursula/core/cold/repair"
)

func TestTheMemberWithTheLastGoodCopyStays(t *testing.T) {
	for name, c := range map[string]struct {
		damaged                        string // members with damaged copies
		short, absent                  string // members with short or missing copies
		unlisted                       string // members whose missing copies are not listed yet
		corrupt                        string // only a full read finds these
		failing, busy, silent, flooded string // members without a result of that read
		waits                          bool
		down, accept, refuse           bool
	}{
		"the last copy":          {damaged: "1 2 3", refuse: true},
		"with consent":           {damaged: "1 2 3", accept: true},
		"the member is dead":     {damaged: "1 2 3", down: true},
		"another good copy":      {damaged: "1 2"},
		"no good copy at all":    {damaged: "1 2 3 4", refuse: true},
		"nothing to give":        {damaged: "1 2 3", absent: "4"},
		"wrong sizes":            {damaged: "1", short: "2 3", refuse: true},
		"deleted files":          {unlisted: "1 2 3", refuse: true},
		"deleted everywhere":     {unlisted: "1 2 3 4"},
		"one right size":         {short: "1 2"},
		"wrong checksums":        {corrupt: "1 2 3", refuse: true},
		"one right checksum":     {corrupt: "1 2"},
		"no proof":               {failing: "1 2", flooded: "3", refuse: true},
		"no proof of the rest":   {corrupt: "1", failing: "2 3", refuse: true},
		"no proof, with consent": {failing: "1 2 3", accept: true},
		"no proof yet":           {busy: "1 2", silent: "3", waits: true},
		"more may come":          {corrupt: "1 2", busy: "3", waits: true},
		"one proof suffices":     {busy: "1", silent: "2"},
	} {
		for _, replace := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				cluster := admintest.New(4, 2)
				cluster.SetDown("4", c.down)
				handler := admin.New(cluster, admin.Options{
					Node: "1", Secret: func() string { return secret },
					Damage: func(context.Context) (notes []cold.DamageNote, _ error) {
						for id := range strings.FieldsSeq(c.damaged) {
							notes = append(notes, cold.DamageNote{Key: "k", Index: true, Member: id})
						}
						for id := range strings.FieldsSeq(c.absent) {
							notes = append(notes, cold.DamageNote{Key: "k", Member: id})
						}
						return notes, nil
					},
					CheckCopies: func(_ context.Context, check repair.Check) (members []repair.Checked, _ error) {
						for _, id := range []string{"1", "2", "3", "4"} {
							m := repair.Checked{Node: id, Done: true}
							switch in := func(ids string) bool { return strings.Contains(ids, id) }; {
							case check.Run == "" && in(c.short), check.Run != "" && in(c.corrupt):
								m.Unhealed = []string{"k"}
							case check.Run == "" && in(c.unlisted):
								m.Missing = []string{"k"}
							case check.Run == "":
							case in(c.failing):
								m.Error = "I/O error"
							case in(c.flooded):
								m.Unhealed = make([]string, repair.MaxSuspects)
							case in(c.busy), in(c.silent):
								m.Done, m.Silent = false, in(c.silent)
							}
							members = append(members, m)
						}
						return members, nil
					},
				})
				want, before := "", cluster.List().Version
				if c.refuse {
					want = "last-good-copy"
				} else if c.waits {
					want = "checking-copies"
				}
				method, path, body := "DELETE", "4", ""
				if replace {
					method, path, body = "POST", "4/replace", `{"id":"5","address":"127.0.0.1:5"}`
				}
				got := changeMember(t, handler, method, fmt.Sprint(path, "?accept_loss=", c.accept), body)
				if changed := cluster.List().Version != before; got != want || changed != (want == "") {
					t.Errorf("%s, replace %v: %q, changed %v; want %q", name, replace, got, changed, want)
				}
			})
		}
	}
}

// changeMember sends a request about a member, and returns the code of its refusal, or "".
func changeMember(t *testing.T, h http.Handler, method, target, body string) (code string) {
	r, w := httptest.NewRequest(method, "/v1/cluster/members/"+target, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+secret)
	r.Header.Set("Content-Type", "application/json")
	h.ServeHTTP(w, r)
	var p admin.Problem
	if err := json.Unmarshal(w.Body.Bytes(), &p); err != nil {
		t.Fatal(err)
	}
	return p.Code
}

func TestRepeatedRemovalsShareOneReadOfTheCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := make(map[string]time.Time) // by run, which takes an hour
		handler := admin.New(admintest.New(4, 2), admin.Options{
			Node: "1", Secret: func() string { return secret },
			Damage: func(context.Context) ([]cold.DamageNote, error) { return nil, nil },
			CheckCopies: func(_ context.Context, check repair.Check) ([]repair.Checked, error) {
				if check.Run != "" && began[check.Run].IsZero() {
					began[check.Run] = time.Now()
				}
				done := time.Since(began[check.Run]) >= time.Hour
				return []repair.Checked{{Node: "1", Done: done}, {Node: "4", Done: done}}, nil
			},
		})
		if code := changeMember(t, handler, "POST", "4/replace", `{"id":"1","address":"127.0.0.1:5"}`); code != "member-exists" {
			t.Errorf("an invalid change gets %q", code)
		}
		time.Sleep(24 * time.Hour) // that run is outdated
		code, start := "checking-copies", time.Now()
		for ; code == "checking-copies" && time.Since(start) < 2*time.Hour; time.Sleep(5 * time.Minute) {
			code = changeMember(t, handler, "DELETE", "4", "")
		}
		if took := time.Since(start); code != "" || len(began) != 2 || took < time.Hour {
			t.Errorf("%q after %v and %d runs", code, took, len(began))
		}
	})
}

// A member that gets a new name of a run begins its read again.
func TestTwoRemovalsDoNotKeepRestartingTheRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var began time.Time // of the read, which takes an hour
		known := make(map[string]bool)
		handler := admin.New(admintest.New(5, 2), admin.Options{
			Node: "1", Secret: func() string { return secret },
			Damage: func(context.Context) ([]cold.DamageNote, error) { return nil, nil },
			CheckCopies: func(_ context.Context, check repair.Check) ([]repair.Checked, error) {
				if check.Run != "" && !known[check.Run] {
					known[check.Run], began = true, time.Now()
				}
				done := time.Since(began) >= time.Hour
				return []repair.Checked{{Node: "1", Done: done}, {Node: "4", Done: done}, {Node: "5", Done: done}}, nil
			},
		})
		codes := [2]string{"checking-copies"}
		for start := time.Now(); codes[0] == "checking-copies" && time.Since(start) < 2*time.Hour; time.Sleep(5 * time.Minute) {
			codes = [2]string{changeMember(t, handler, "DELETE", "4", ""), changeMember(t, handler, "DELETE", "5", "")}
		}
		if codes != [2]string{} || len(known) != 2 {
			t.Errorf("%q after %d runs", codes, len(known))
		}
	})
}

// The member leaves only after its replacement has fetched its copies.
func TestTheOnlyMemberCanBeReplaced(t *testing.T) {
	const replacement = `{"id":"2","address":"127.0.0.1:5"}`
	for _, c := range []struct {
		method, target, body string
		damage               []cold.DamageNote
		want                 string
	}{
		{"POST", "1/replace", replacement, nil, ""},
		{"POST", "1/replace", replacement, []cold.DamageNote{{Key: "k", Index: true, Member: "1"}}, "last-good-copy"},
		{"DELETE", "1", "", nil, "too-few-members"},
	} {
		handler := admin.New(admintest.New(1, 2), admin.Options{
			Node: "1", Secret: func() string { return secret },
			Damage: func(context.Context) ([]cold.DamageNote, error) { return c.damage, nil },
			CheckCopies: func(context.Context, repair.Check) ([]repair.Checked, error) {
				return []repair.Checked{{Node: "1", Done: true}}, nil
			},
		})
		if got := changeMember(t, handler, c.method, c.target, c.body); got != c.want {
			t.Errorf("%s %s with damage %v: %q, want %q", c.method, c.target, c.damage, got, c.want)
		}
	}
}
