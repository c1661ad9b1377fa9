package otlp

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestTheLastValidSecretIsSent(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "dataset=a%20b,x-key=overridden")
	synctest.Test(t, func(t *testing.T) {
		var text string
		var failure error
		secret := Secret{"X-KEY", func(context.Context) ([]byte, error) { return []byte(text), failure }}
		c, err := NewClient(Traces, secret, func(headers map[string]string) (map[string]string, error) { return headers, nil })
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			after   time.Duration
			text    string
			failure error
			want    string // "": nothing is sent
		}{
			{0, "", os.ErrPermission, ""},
			{0, "two\nlines", nil, ""},
			{0, "first\n", nil, "first"},
			{secretAge - 1, "second", nil, "first"},
			{1, "second", nil, "second"},
			{secretAge, "", os.ErrPermission, "second"},
			{secretAge, "", nil, "second"},
		} {
			time.Sleep(step.after)
			text, failure = step.text, step.failure
			var sent map[string]string
			err := c.Send(t.Context(), func(headers map[string]string) error { sent = headers; return nil })
			if sent["X-Key"] != step.want || (err == nil) != (step.want != "") || err == nil && sent["Dataset"] != "a b" {
				t.Errorf("%+v: sent %v, %v", step, sent, err)
			}
		}
	})
}
