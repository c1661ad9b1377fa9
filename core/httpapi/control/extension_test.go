package control_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"ursula/core/httpapi/control"
)

func wantJSON(t *testing.T, got any, format string, args ...any) {
	t.Helper()
	var want any
	if err := json.Unmarshal(fmt.Appendf(nil, format, args...), &want); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v\nwant %v, %v", got, want, err)
	}
}

func TestTheWorkerExtensionOnTheWire(t *testing.T) {
	s := newSite(t, control.Options{})
	s.streams.Write("jobs/a", "123")
	s.streams.Close("jobs/a")
	const path, config = "/subscriptions/s", `{"type":"pull-wake","pattern":"jobs/*","wake_stream":"wakes","start":%q}`
	s.wantError(400, "INVALID_REQUEST", "PUT", path, fmt.Sprintf(config, "now"))
	wantJSON(t, s.want(201, "PUT", path, fmt.Sprintf(config, "beginning"))["start"], `"beginning"`)
	wantJSON(t, s.want(200, "PUT", path, fmt.Sprintf(config, "beginning"))["start"], `null`)
	s.want(200, "PUT", path, fmt.Sprintf(config, "tail"))

	s.wantError(400, "INVALID_REQUEST", "POST", path+"/claim", `{"worker":"w","lease_ttl_ms":0}`)
	claim := s.want(200, "POST", path+"/claim", `{"worker":"w","lease_ttl_ms":600000,"report_closes":true}`)
	wantJSON(t, []any{claim["extensions"], claim["lease_ttl_ms"]}, `[["worker-v1"],600000]`)
	s.wantError(409, "FENCED", "POST", path+"/claim", `{"worker":"w","wake_id":"w_other"}`)
	again := s.want(200, "POST", path+"/claim", fmt.Sprintf(`{"worker":"w","wake_id":%q}`, claim["wake_id"]))
	wantJSON(t, again, `{"wake_id":%q,"generation":%v,"token":%q,"streams":[],"lease_ttl_ms":600000,"extensions":["worker-v1"]}`,
		claim["wake_id"], claim["generation"], again["token"])
	token, start, tail := again["token"].(string), s.streams.Offset("jobs/a", 0), s.streams.Offset("jobs/a", 3)
	ack := func(format string, args ...any) object {
		t.Helper()
		fields := fmt.Sprintf(format, args...)
		return s.want(200, "POST", path+"/ack", fmt.Sprintf(`{"wake_id":%q,"generation":%v,%s}`, claim["wake_id"], claim["generation"], fields), token)
	}
	wantJSON(t, ack(`"list":true,"acks":[{"stream":"jobs/a","offset":%[1]q}],"attempts":[
		{"stream":"jobs/a","offset":%[1]q,"count":2,"crashes":1,"error":"boom"},{"stream":"jobs/b","offset":%[2]q,"running":true}]`, tail, start),
		`{"ok":true,"next_wake":false,"stale":["jobs/b"],"streams":[{"path":"jobs/a","link_type":"glob","acked_offset":%[1]q,
		"tail_offset":%[1]q,"has_pending":true,"closed":true,"attempt":{"count":2,"crashes":1,"error":"boom"}}]}`, tail)

	s.streams.Write("jobs/0", "12") // it has no link yet
	streams := s.want(200, "GET", path, "")["streams"].([]any)
	for _, entry := range streams {
		if entry.(object)["pending_since"] == nil {
			t.Errorf("%v has no time", entry)
		}
		delete(entry.(object), "pending_since")
	}
	wantJSON(t, streams, `[{"path":"jobs/0","link_type":"glob","acked_offset":%q,"pending_bytes":2},
		{"path":"jobs/a","link_type":"glob","acked_offset":%q,"pending_bytes":0,"attempt":{"count":2,"crashes":1,"error":"boom"}}]`,
		s.streams.Offset("jobs/0", 0), tail)

	s.streams.Delete("jobs/0")
	wantJSON(t, ack(`"list":true,"acks":[{"stream":"jobs/a","offset":%q,"closed":true}]`, tail), `{"ok":true,"next_wake":false,"streams":[]}`)
	wantJSON(t, s.want(200, "GET", path, "")["streams"], `[{"path":"jobs/a","link_type":"glob","acked_offset":%q}]`, tail)
}
