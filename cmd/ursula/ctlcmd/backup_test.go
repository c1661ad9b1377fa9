package ctlcmd

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/control/admin"
)

// slow has one backup, which gets on by a step each time that somebody looks.
type slow struct{ b admin.Backup }

func (s *slow) Backups(context.Context) (all []admin.Backup, err error) {
	if s.b.Name != "" {
		all = append(all, s.b)
	}
	switch {
	case s.b.Deleted:
		s.b = admin.Backup{}
	case s.b.Groups < s.b.Of:
		s.b.Groups++
	}
	return all, nil
}

func (s *slow) CheckedBackups(ctx context.Context) ([]admin.Backup, error) { return s.Backups(ctx) }

func (s *slow) CreateBackup(_ context.Context, name, request string) error {
	s.b = admin.Backup{Name: name, Request: request, Of: 2}
	return nil
}

func (s *slow) DeleteBackup(context.Context, string) error {
	s.b.Deleted = true
	return nil
}

func TestBackupsAreAwaited(t *testing.T) {
	server := httptest.NewServer(admin.NewBackups(&slow{}, func() string { return secret }, nil))
	defer server.Close()
	for _, c := range []struct{ args, out, progress string }{
		{"create b", "", "backup b: 0 of 2 groups\nbackup b: 1 of 2 groups\nbackup b: complete\n"},
		{"list", "complete", ""},
		{"delete b", "", "Deleting backup b of the server at " + server.URL + "\nbackup b: being deleted\nbackup b: deleted\n"},
	} {
		args := append([]string{"backup"}, strings.Fields(c.args)...)
		out, progress, err := shell(t, append(args, "--admin", server.URL)...)
		if err != nil || progress != c.progress || !strings.Contains(out, c.out) {
			t.Errorf("%s: %v\n%s%s", c.args, err, out, progress)
		}
	}
	if _, _, err := shell(t, "backup", "create", "a/b", "--admin", server.URL); err == nil {
		t.Error("a name with a slash is taken")
	}
}

// raced has a list of backups that another command has changed before the first look.
type raced struct {
	slow
	list func(own admin.Backup) []admin.Backup
}

func (r *raced) Backups(context.Context) ([]admin.Backup, error) { return r.list(r.b), nil }

func TestBackupCommandsFailWhenAnotherUndoesThem(t *testing.T) {
	other := admin.Backup{Name: "b", Request: "other", Groups: 2, Of: 2}
	for name, c := range map[string]struct {
		verb, want string
		list       func(own admin.Backup) []admin.Backup
	}{
		"deleted":       {"create", "has deleted backup b", func(admin.Backup) []admin.Backup { return nil }},
		"being deleted": {"create", "has deleted backup b", func(b admin.Backup) []admin.Backup { b.Deleted = true; return []admin.Backup{b} }},
		"replaced":      {"create", "has deleted backup b", func(admin.Backup) []admin.Backup { return []admin.Backup{other} }},
		"created again": {"delete", "has created backup b", func(admin.Backup) []admin.Backup { return []admin.Backup{other} }},
	} {
		server := httptest.NewServer(admin.NewBackups(&raced{list: c.list}, func() string { return secret }, nil))
		defer server.Close()
		_, progress, err := shell(t, "backup", c.verb, "b", "--admin", server.URL, "--timeout", "20s")
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v\n%s", name, err, progress)
		}
	}
}

func TestBackupCommandsWarnWhileMembersUseDifferentStores(t *testing.T) {
	for other, warns := range map[string]bool{
		`{"reachable":true,"cold":{"store":"s3://b/new"}}`: true,
		`{"reachable":true,"cold":{"store":"s3://b/old"}}`: false,
		`{"reachable":false}`:                              false,
	} {
		backups := admin.NewBackups(&slow{}, func() string { return secret }, nil)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "backups") || strings.Contains(r.URL.Path, "former") {
				backups.ServeHTTP(w, r)
				return
			}
			_, _ = io.WriteString(w, `{"members":[{"reachable":true,"cold":{"store":"s3://b/old"}},`+other+`]}`)
		}))
		defer server.Close()
		for _, args := range [][]string{{"backup", "create", "b"}, {"backup", "list"}} {
			_, progress, err := shell(t, append(args, "--admin", server.URL)...)
			if err != nil || strings.Contains(progress, "different stores") != warns {
				t.Errorf("%v with the member %s: %v\n%s", args, other, err, progress)
			}
		}
	}
}

// doubtful has backups whose check fails.
type doubtful struct{ slow }

func (*doubtful) CheckedBackups(context.Context) ([]admin.Backup, error) {
	return []admin.Backup{{Name: "a", Damage: "damaged: a part"}, {Name: "b", Unchecked: "an outage"}}, nil
}

func TestBackupListShowsTheCheckOfTheStore(t *testing.T) {
	server := httptest.NewServer(admin.NewBackups(&doubtful{}, func() string { return secret }, nil))
	defer server.Close()
	out, warnings, err := shell(t, "backup", "list", "--admin", server.URL)
	if err != nil || !strings.Contains(out, "damaged: a part") || !strings.Contains(warnings, "backup b: an outage") {
		t.Errorf("%v\n%s%s", err, out, warnings)
	}
}

func (s *slow) DeleteUnlessLastCopy(ctx context.Context, name string) error {
	return s.DeleteBackup(ctx, name)
}

// serveWithDeniedObject serves a node that reports a denied object in its status at a path.
func serveWithDeniedObject(t *testing.T, b admin.Backups, statusPath string) (url string) {
	backups := admin.NewBackups(b, func() string { return secret }, nil)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.Contains(r.URL.Path, "backups"):
			backups.ServeHTTP(w, r)
		case r.URL.Path == statusPath:
			_, _ = io.WriteString(w, `{"node":"1","members":[{"id":"1","health":{"refused_objects":{"count":1}}}]}`)
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, `{"status":404,"code":"no-cluster","detail":"not a member"}`)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestBackupCommandsWarnOfDeniedObjects(t *testing.T) {
	for _, statusPath := range []string{"/v1/cluster", admin.StandalonePath} {
		url := serveWithDeniedObject(t, &slow{}, statusPath)
		for _, args := range [][]string{{"backup", "create", "b"}, {"backup", "list"}} {
			_, warnings, err := shell(t, append(args, "--admin", url)...)
			if err != nil || !strings.Contains(warnings, "warning: the store refuses to deliver some objects") {
				t.Errorf("%v with the status at %s: %v\n%s", args, statusPath, err, warnings)
			}
		}
	}
}

// withheld has backups of which the newest needs a denied object.
type withheld struct{ slow }

func (*withheld) CheckedBackups(context.Context) ([]admin.Backup, error) {
	return []admin.Backup{
		{Name: "good", Request: "2"}, {Name: "new", Request: "3", Withheld: "object x is denied"}, {Name: "old", Request: "1"},
	}, nil
}

func TestBackupListNamesTheLastReadableBackup(t *testing.T) {
	const advice = "warning: good is the newest backup that is known to be readable"
	url := serveWithDeniedObject(t, &withheld{}, admin.StandalonePath)
	out, warnings, err := shell(t, "backup", "list", "--admin", url)
	if err != nil || strings.Count(out, "complete") != 3 || !strings.Contains(warnings, advice) ||
		!strings.Contains(warnings, "backup new needs an archived or denied object: object x") {
		t.Errorf("list: %v\n%s%s", err, out, warnings)
	}
}
