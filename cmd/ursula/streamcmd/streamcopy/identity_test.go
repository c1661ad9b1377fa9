package streamcopy

import (
	"net/http"
	"strings"
	"testing"
)

func (s *site) identity(name string) string {
	s.t.Helper()
	identity := s.do("HEAD", name, "").header.Get("Stream-Identity")
	if identity == "" {
		s.t.Fatalf("%s has no identity", name)
	}
	return identity
}

func TestACopyHasTheIdentityOfItsSource(t *testing.T) {
	from, to := newSites(t)
	from.create("s/doc", asText, "") // both servers give their first stream the same offsets
	from.append("s/doc", "one")
	identity, backup := from.identity("s/doc"), from.backup()
	from.append("s/doc", "two")
	r := newRun(from, to, true, "doc")
	r.finish(t, true)
	expect(t, "identity", to.identity("s/doc"), identity)
	expect(t, "a warning", strings.Contains(r.messages.String(), "identity"), false)
	if created := to.do("HEAD", "s/doc", "").header.Get("Stream-Created-At"); created == from.do("HEAD", "s/doc", "").header.Get("Stream-Created-At") {
		t.Errorf("both streams were created at %q", created)
	}

	from.restore(backup)
	newRun(from, to, true, "doc").finish(t, true, "copied again")
	expect(t, "data after the restore", to.retained("s/doc"), "one")
	expect(t, "identity after the restore", to.identity("s/doc"), identity)
}

// The new source continues the data of the old one, so only the identity keeps the copy from
// continuing.
func TestARecreatedSourceGetsACopyWithItsIdentity(t *testing.T) {
	for _, c := range []struct {
		data               string
		sameRun, mayDelete bool
	}{{"", true, true}, {"", true, false}, {"one", true, true}, {"one", true, false}, {"one", false, true}, {"one", false, false}} {
		from, to := newSites(t)
		from.create("s/doc", asText, c.data)
		r := newRun(from, to, c.mayDelete, "doc")
		r.passes(t.Context(), 1)
		identity, data := from.identity("s/doc"), c.data
		from.do("DELETE", "s/doc", "")
		from.create("s/doc", asText, "onetwo")
		if !c.sameRun {
			r = newRun(from, to, c.mayDelete, "doc")
		}
		if r.finish(t, c.mayDelete, "copy of an earlier stream"); c.mayDelete {
			identity, data = from.identity("s/doc"), "onetwo"
		}
		expect(t, "identity", to.identity("s/doc"), identity)
		expect(t, "data", to.retained("s/doc"), data)
	}
}

// An empty copy has no checkpoint.
func TestAnEmptyCopyOfAnEarlierSourceIsNotContinued(t *testing.T) {
	for _, mayDelete := range []bool{false, true} {
		from, to := newSites(t)
		from.create("s/a%20b", asText, "")
		newRun(from, to, mayDelete).finish(t, true)
		from.do("DELETE", "s/a%20b", "")
		from.create("s/a%20b", asText, "new")
		newRun(from, to, mayDelete).finish(t, false, "identity of another stream", "copy to another name", "delete the destination", "only if its data is not needed")
		expect(t, "data", to.retained("s/a%20b"), "")

		to.do("DELETE", "s/a%20b", "")
		newRun(from, to, mayDelete).finish(t, true)
		expect(t, "identity", to.identity("s/a%20b"), from.identity("s/a%20b"))
	}
}

func TestACopyThatALaterRunFillsIsRecognized(t *testing.T) {
	for _, recreate := range []bool{false, true} {
		from, to := newSites(t)
		from.create("s/doc", asText, "")
		newRun(from, to, false).finish(t, true)
		from.append("s/doc", "old")
		newRun(from, to, false).finish(t, true)
		from.do("DELETE", "s/doc", "")
		if !recreate {
			newRun(from, to, true).finish(t, true, "the copy was deleted")
			expect(t, "status", to.try("HEAD", "s/doc", "").status, http.StatusNotFound)
			continue
		}
		from.create("s/doc", asText, "new")
		newRun(from, to, true).finish(t, true, "copied again")
		expect(t, "identity", to.identity("s/doc"), from.identity("s/doc"))
		expect(t, "data", to.retained("s/doc"), "new")
	}
}

// The second destination is the original of its source, so the two have one identity.
func TestAnEmptyStreamOfTheUserIsFilledAndNeverDeleted(t *testing.T) {
	for _, original := range []bool{false, true} {
		from, to := newSites(t)
		if to.create("s/a%20b", asText, ""); original {
			newRun(to, from, false).finish(t, true)
		} else {
			from.create("s/a%20b", asText, "")
		}
		from.append("s/a%20b", "data")
		newRun(from, to, true).finish(t, true)
		from.do("DELETE", "s/a%20b", "")
		newRun(from, to, true).finish(t, false, "not known to have created it")
		expect(t, "data", to.retained("s/a%20b"), "data")
	}
}

func TestASourceThatIsRecreatedWhileItsCopyIsCreated(t *testing.T) {
	from, to := newSites(t)
	from.create("s/doc", asText, "old")
	to.around = func(r *http.Request, serve func() *http.Response) (*http.Response, error) {
		if r.Method == "PUT" && from.retained("s/doc") == "old" {
			from.do("DELETE", "s/doc", "")
			from.create("s/doc", asText, "new")
		}
		return serve(), nil
	}
	newRun(from, to, true, "doc").finish(t, true)
	expect(t, "identity", to.identity("s/doc"), from.identity("s/doc"))
	expect(t, "data", to.retained("s/doc"), "new")
}

func TestADestinationWithAnotherIdentityIsContinued(t *testing.T) {
	from, to := newSites(t)
	from.create("s/own", asText, "onetwo")
	from.create("s/early", asText, "one")
	to.create("s/own", asText, "one", "Stream-Identity", "mine")
	to.release = release03
	newRun(from, to, true, "early").finish(t, true, "the identity was not copied")
	to.release = current
	from.append("s/early", "two")
	for _, name := range []string{"own", "early"} {
		identity := to.identity("s/" + name)
		newRun(from, to, true, name).finish(t, true, "another identity")
		expect(t, "identity", to.identity("s/"+name), identity)
		expect(t, "data", to.retained("s/"+name), "onetwo")
	}
}
