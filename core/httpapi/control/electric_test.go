package control_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"ursula/core/httpapi/control"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// withOffsets gives all buckets the setting message_offsets.
type withOffsets struct{ configured.NoSettings }

func (withOffsets) Find(context.Context, stream.Name) (namespace.Settings, error) {
	return namespace.Settings{MessageOffsets: true}, nil
}

func TestElectricsAgentsNeedMessageOffsets(t *testing.T) {
	for _, body := range []string{
		`{"type":"pull-wake","streams":["chat/1/main"],"wake_stream":"runners/r/wake","description":"Electric Agents runner r"}`,
		`{"type":"webhook","streams":["chat/1/main"],"webhook":{"url":"https://a.example"},"description":"Electric Agents webhook s"}`,
	} {
		s := newSite(t, control.Options{})
		refusal := s.wantError(422, "SETTING_REQUIRED", "PUT", "/subscriptions/s", body)
		if message := fmt.Sprint(refusal["message"]); !strings.Contains(message, "message_offsets=true") {
			t.Errorf("the message is %q", message)
		}
		s.want(201, "PUT", "/subscriptions/s", strings.Replace(body, "Electric", "Other", 1))
		newSite(t, control.Options{Settings: withOffsets{}}).want(201, "PUT", "/subscriptions/s", body)
	}
}
