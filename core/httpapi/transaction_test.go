package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/stream"
)

// affine makes streams below the affinity key work/run.
func (s *server) affine(contentTypes map[string]string) {
	s.t.Helper()
	s.expect(s.do("PUT", "/work", ""), 201)
	for name, contentType := range contentTypes {
		c := stream.Command{Op: stream.OpCreate, Name: stream.Name("work/run/" + name), ContentType: contentType, Expiry: stream.Forever()}
		if _, err := s.store.Create(s.t.Context(), &c); err != nil {
			s.t.Fatal(err)
		}
	}
}

// transact posts operations, each as the JSON of its fields without braces. {...} is encoded as
// base64.
func (s *server) transact(operations ...string) reply {
	for i, o := range operations {
		before, payload, found := strings.Cut(o, "«")
		if payload, after, _ := strings.Cut(payload, "»"); found {
			o = before + `"payload_base64":"` + base64.StdEncoding.EncodeToString([]byte(payload)) + `"` + after
		}
		operations[i] = "{" + o + "}"
	}
	return s.do("POST", "/work/run/$transaction", `{"operations":[`+strings.Join(operations, ",")+`]}`, "Content-Type", "application/json")
}

func (s *server) tails(want string) {
	s.t.Helper()
	got := ""
	for _, name := range []string{"a", "b"} {
		info, err := s.store.Head(s.t.Context(), stream.Name("work/run/"+name))
		got += fmt.Sprintf("%d %v %v ", info.Tail, info.Closed, err)
	}
	if got = strings.TrimSpace(strings.ReplaceAll(got, "<nil>", "")); strings.Join(strings.Fields(got), " ") != want {
		s.t.Errorf("streams are %q, want %q", got, want)
	}
}

func TestTransaction(t *testing.T) {
	s := serve(t, nil)
	s.affine(map[string]string{"a": "application/json", "b": "text/plain"})
	producer := `,"producer":{"producer_id":"p","producer_epoch":0,"producer_seq":`
	r := s.transact(
		`"stream":"a","content_type":"application/json",«[1, {"n":2}]»,"record_match":0`+producer+`0}`,
		`"stream":"b","content_type":"text/plain; charset=utf-8",«more»,"stream_seq":"1"`,
		`"stream":"a","content_type":"application/json",«3»,"close_after":true,"record_match":2`+producer+`1}`,
	)
	s.expect(r, 200, "Content-Type", "application/json", "Stream-Extensions", "path-affinity-v1, group-append-transaction-v1")
	var answers []map[string]any
	if err := json.Unmarshal([]byte(r.body), &answers); err != nil || len(answers) != 3 ||
		answers[0]["status"] != 200.0 || answers[1]["status"] != 204.0 || answers[2]["stream_closed"] != true ||
		answers[0]["stream_record_start"] != 0.0 || answers[2]["stream_record_next"] != 3.0 {
		t.Errorf("answered %s", r.body)
	}
	s.tails("15 true 4 false")
}

func TestTransactionIfRecordsMatch(t *testing.T) {
	s := serve(t, nil)
	s.affine(map[string]string{"a": "application/json", "b": "application/json"})
	const operation = `"stream":"%s","content_type":"application/json",«1»,"record_match":%d`
	s.expect(s.transact(fmt.Sprintf(operation, "a", 0), fmt.Sprintf(operation, "b", 0)), 200)
	s.expect(s.transact(fmt.Sprintf(operation, "a", 1), fmt.Sprintf(operation, "b", 9)), 412, "Stream-Record-Next", "1")
	s.tails("3 false 3 false")
}

// Each refusal is that of a single append, and nothing is left of the operation before it.
func TestTransactionsThatAreRefused(t *testing.T) {
	s := serve(t, func(o *Options) { o.Access = exceptHidden{} })
	s.affine(map[string]string{"a": "text/plain", "b": "text/plain", "hidden": "text/plain"})
	const a = `"stream":"a","content_type":"text/plain",«x»`
	const b = `"stream":"b","content_type":"text/plain",`
	for second, status := range map[string]int{
		`"stream":"missing","content_type":"text/plain",«x»`: 404,
		`"stream":"hidden","content_type":"text/plain",«x»`:  404,
		`"stream":"b","content_type":"application/json",«1»`: 409,
		`"stream":"b","content_type":"application/json",«{»`: 400,
		`"stream":"b","content_type":"text",«x»`:             400,
		`"stream":"b/c","content_type":"text/plain",«x»`:     400,
		`"stream":"attrs","content_type":"text/plain",«x»`:   400,
		b + `«»`:                   400,
		b + `"payload_base64":"x"`: 400,
		b + `«x»,"recordmatch":1`:  400,
		b + `«x»,"stream_seq":""`:  400,
		b + `«x»,"producer":{}`:    400,
		b + `«x»,"producer":{"producer_id":"p","producer_seq":1}`:      409,
		b + `«x»,"producer":{"producer_id":"p","producer_epoch":1e30}`: 400,
	} {
		r := s.transact(a, second)
		if s.expect(r, status); status != 400 && !strings.Contains(r.body, "operation 1") {
			t.Errorf("%s: %s", second, r.body)
		}
	}
	s.expect(s.transact(), 400)
	s.expect(s.transact(strings.Split(strings.Repeat(a+"\n", maxOperations+1), "\n")[:maxOperations+1]...), 400)
	for _, body := range []string{
		`{"operations":[]}`, `{"operations":null}`, `{}`, `[]`, `{"operations":[{}]} 1`, `{"operations":[{}],"n":1}`, ``,
	} {
		s.expect(s.do("POST", "/work/run/$transaction", body, "Content-Type", "application/json"), 400)
	}
	s.expect(s.do("GET", "/work/run/$transaction", ""), 405, "Allow", "POST, OPTIONS")
	s.tails("0 false 0 false")
}

// An operation can be thirty times as large in memory as in a body.
func TestTooManyOperationsAreNotDecoded(t *testing.T) {
	b := serve(t, nil).h.appends.bodies.newBody("")
	defer b.release(false)
	b.data = []byte(`{"operations":[` + strings.Repeat("{},", 1<<20) + `{}]}`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := b.operations(t.Context())
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, errTransaction) || used > uint64(len(b.data)) {
		t.Errorf("%v after %d bytes of memory for a body of %d", err, used, len(b.data))
	}
}

// exceptHidden hides one stream.
type exceptHidden struct{}

func (exceptHidden) Allow(_ *http.Request, _ access.Operation, name string) (access.Grant, error) {
	if strings.HasSuffix(name, "/hidden") {
		return access.Grant{}, access.ErrHidden
	}
	return access.Grant{}, nil
}
