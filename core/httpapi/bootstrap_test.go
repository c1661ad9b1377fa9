package httpapi

import (
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ursula/core/stream"
)

// partsOf returns the parts of a bootstrap, each as its content type and content.
func (s *server) partsOf(r reply) (parts []string) {
	s.t.Helper()
	_, params, err := mime.ParseMediaType(r.header.Get("Content-Type"))
	if err != nil {
		s.t.Fatalf("%v: %+v", err, r)
	}
	for in := multipart.NewReader(strings.NewReader(r.body), params["boundary"]); ; {
		part, err := in.NextRawPart()
		if err == io.EOF {
			return parts
		}
		if err != nil {
			s.t.Fatal(err)
		}
		content, err := io.ReadAll(part)
		if err != nil {
			s.t.Fatal(err)
		}
		parts = append(parts, part.Header.Get("Content-Type")+" "+string(content))
	}
}

// TestBootstrapHasEachMessageAsOnePart reads in pieces of all sizes, which end within messages.
func TestBootstrapHasEachMessageAsOnePart(t *testing.T) {
	for piece := range uint64(12) {
		s := serve(t, nil)
		s.store.Piece = piece + 1
		first := s.create("text", "text/plain", "one,\ntwo").header.Get("Stream-Next-Offset")
		s.push("text", "text/plain", "three", false)
		s.push("text", "text/plain", "\n", false)
		whole := s.do("GET", "__ds/bootstrap/text", "")
		s.expect(whole, http.StatusOK, "Stream-Snapshot-Offset", "-1", "Stream-Up-To-Date", "true", "Cache-Control", "no-store",
			"Stream-Next-Offset", s.do("HEAD", "text", "").header.Get("Stream-Next-Offset"))
		want := []string{"application/octet-stream ", "text/plain one,\ntwo", "text/plain three", "text/plain \n"}
		if got := s.partsOf(whole); !slices.Equal(got, want) {
			t.Errorf("pieces of %d: %q, want %q", piece+1, got, want)
		}
		s.expect(s.do("PUT", below("snapshot", "text", first), "the state", "Content-Type", "text/x"), http.StatusNoContent)
		s.expect(s.do("PUT", below("retention", "text", first), ""), http.StatusNoContent)
		want = append([]string{"text/x the state"}, want[2:]...)
		if got := s.partsOf(s.do("GET", "__ds/bootstrap/text", "")); !slices.Equal(got, want) {
			t.Errorf("pieces of %d: %q, want %q", piece+1, got, want)
		}

		s.create("json", "application/json", `[{"a":[1,2]}, "x,", 7]`)
		want = []string{"application/octet-stream ", `application/json {"a":[1,2]}`, `application/json "x,"`, "application/json 7"}
		if got := s.partsOf(s.do("GET", "__ds/bootstrap/json", "")); !slices.Equal(got, want) {
			t.Errorf("pieces of %d: %q, want %q", piece+1, got, want)
		}
	}
}

func TestBootstrapsThatAreRefused(t *testing.T) {
	s := serve(t, nil)
	s.create("empty", "text/plain", "")
	s.expect(s.do("GET", "__ds/bootstrap/none", ""), http.StatusNotFound)
	s.expect(s.do("GET", "__ds/bootstrap/empty?live=sse", ""), http.StatusBadRequest)
	s.expect(s.do("PUT", "__ds/bootstrap/empty", ""), http.StatusMethodNotAllowed)
	if got := s.partsOf(s.do("GET", "__ds/bootstrap/empty", "")); len(got) != 1 {
		t.Errorf("an empty stream: %q", got)
	}
}

// TestBootstrapOfAStreamThatIsMadeAgain meets the new one after it has found the old one.
func TestBootstrapOfAStreamThatIsMadeAgain(t *testing.T) {
	bootstrapMeetsANewStream(t, "old")
	// The snapshot's offset, of position 0, also fits the new stream.
	bootstrapMeetsANewStream(t, "")
}

func bootstrapMeetsANewStream(t *testing.T, beforeSnapshot string) {
	s := serve(t, nil)
	first := s.create("s", "text/plain", beforeSnapshot).header.Get("Stream-Next-Offset")
	s.expect(s.do("PUT", below("snapshot", "s", first), "state"), http.StatusNoContent)
	s.store.Before = func(op string, name stream.Name) error {
		if op == "read" && !name.IsSnapshot() {
			s.store.Before = nil
			s.expect(s.do("DELETE", "s", ""), http.StatusNoContent)
			s.create("s", "text/plain", "new")
		}
		return nil
	}
	r := s.do("GET", "__ds/bootstrap/s", "")
	if s.expect(r, http.StatusOK); !slices.Equal(s.partsOf(r), []string{"application/octet-stream ", "text/plain new"}) {
		t.Errorf("%+v", r)
	}
}

func TestBootstrapAfterAnOffset(t *testing.T) {
	s := serve(t, nil)
	offsets := []string{s.create("text", "text/plain", "one").header.Get("Stream-Next-Offset")}
	for _, data := range []string{"two", "three", "four"} {
		offsets = append(offsets, s.do("POST", "text", data, "Content-Type", "text/plain").header.Get("Stream-Next-Offset"))
	}
	s.expect(s.do("PUT", below("snapshot", "text", offsets[2]), "the state"), http.StatusNoContent)
	s.expect(s.do("PUT", below("retention", "text", offsets[1]), ""), http.StatusNoContent)
	after := func(offset string) reply { return s.do("GET", "__ds/bootstrap/text?after="+offset, "") }

	rest := after(offsets[1])
	s.expect(rest, http.StatusOK, "Stream-Snapshot-Offset", "-1", "Stream-Next-Offset", offsets[3])
	if got, want := s.partsOf(rest), []string{"application/octet-stream ", "text/plain three", "text/plain four"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	s.expect(after(offsets[0]), http.StatusGone, "Stream-Next-Offset", offsets[1])
	s.expect(after(s.create("other", "text/plain", "longer").header.Get("Stream-Next-Offset")), http.StatusGone)
	s.expect(after(""), http.StatusBadRequest)
	s.expect(s.do("GET", "__ds/bootstrap/text", ""), http.StatusOK, "Stream-Snapshot-Offset", offsets[2])
}
