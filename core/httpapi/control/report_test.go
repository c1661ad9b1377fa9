package control

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"ursula/core/base/textfile"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
	"ursula/integration/lib/testtier"
)

// lastReport accepts every report that is not empty, and keeps the last one.
type lastReport struct {
	Subscriptions
	subscription.Report
}

// Ack implements Subscriptions.
func (l *lastReport) Ack(_ context.Context, _ string, r subscription.Report) (subscription.Progress, error) {
	if reflect.DeepEqual(r, subscription.Report{Token: r.Token}) {
		return subscription.Progress{}, wake.ErrFenced
	}
	l.Report = r
	return subscription.Progress{}, nil
}

// Callback implements Subscriptions.
func (l *lastReport) Callback(ctx context.Context, id string, r subscription.Report) (bool, error) {
	_, err := l.Ack(ctx, id, r)
	return false, err
}

func postReport(action, body string) (status int, report subscription.Report) {
	last := new(lastReport)
	h := httpapi.New(httpapi.Options{Access: access.AllowAll{}, Control: New(last, Options{Access: access.AllowAll{}})})
	r := httptest.NewRequest(http.MethodPost, Root+"/subscriptions/s/"+action, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer x")
	answer := httptest.NewRecorder()
	h.ServeHTTP(answer, r)
	return answer.Code, last.Report
}

func reportOf(count int, path string) string {
	ack := fmt.Sprintf("\n    {\n      \"stream\": \"%s\",\n      \"offset\": \"%s\"\n    }", path, stream.Offset{Incarnation: 1})
	return `{"wake_id":"w","generation":1,"acks":[` + strings.Repeat(ack+",", count-1) + ack + `],"done":true}`
}

func TestOneReportAcknowledgesTheLargestWake(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	const streams, longest = 10_000, stream.MaxNameBytes - len(stream.DefaultBucket+"/")
	for action, character := range map[string]string{"ack": `\u0026`, "callback": "&"} {
		status, report := postReport(action, reportOf(streams, strings.Repeat(character, longest)))
		if status != http.StatusOK || len(report.Acks) != streams || !report.Done || report.Acks[streams-1].Stream != strings.Repeat("&", longest) {
			t.Errorf("%s: status %d, %d acks", action, status, len(report.Acks))
		}
	}
}

func TestFormAndLimitsOfAReport(t *testing.T) {
	long := strings.Repeat("x", maxGap)
	for _, c := range []struct {
		action, body string
		want         int
	}{
		{"ack", ` {"acks":null,"Done":true} `, 200},
		{"ack", `{"done":true,"token":"of the claim"}`, 200},
		{"ack", `{"done":true,"ack":[]}`, 400},
		{"ack", `{"acks":[{"stream":"a","close":true}]}`, 400},
		{"callback", `{"attempts":[{"stream":"a","retryInMs":1}]}`, 400},
		{"ack", `{"attempts":[{"stream":"a","error":"cut by JavaScript: \ud83d"}]}`, 200},
		{"ack", reportOf(maxAcks, "a"), 200},
		{"ack", reportOf(maxAcks+1, "a"), 413},
		{"ack", reportOf(1, long[:maxAckBytes]), 400},
		{"ack", `{"wake_id":"` + long + `"}`, 400},
		{"ack", `{}` + strings.Repeat(" ", maxGap) + `{}`, 400},
		{"ack", ``, 400},
		{"ack", `null`, 400},
		{"ack", `{}{}`, 400},
		{"ack", `{"done":true`, 400},
		{"ack", `{"done":true,}`, 400},
		{"ack", `{"done":1}`, 400},
		{"ack", `{"acks":{}}`, 400},
		{"ack", `{"attempts":[{"stream":"a"}],` + reportOf(maxAcks, "a")[1:], 413},
		{"ack", `{"attempts":[{"count":1}]}`, 400},
		{"ack", `{"attempts":[{"stream":"a","retry_in_ms":-1}]}`, 400},
		{"ack", `{"acks":[{"path":"a"}`, 400},
		{"ack", `{"acks":[{"path":"a"},]}`, 400},
		{"claim", `{"worker":"` + long + `"}`, 413},
		{"streams/ack", `{"worker":"` + long + `"}`, 413},
	} {
		if got, _ := postReport(c.action, c.body); got != c.want {
			t.Errorf("%s of %.60q: status %d, want %d", c.action, c.body, got, c.want)
		}
	}
}

func TestBodiesAreDecodedLikeFiles(t *testing.T) {
	const text = `{"acks":[{"stream":"aufträge"}]}` + "\r\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{text, textfile.BOM + text, utf16} {
		if status, report := postReport("ack", body); status != http.StatusOK || report.Acks[0].Stream != "aufträge" {
			t.Errorf("%q: status %d, %+v", body, status, report)
		}
	}
	for _, action := range []string{"ack", "callback", "release", "claim", "streams"} {
		if status, _ := postReport(action, `{"wake_id":"`+"\xe4"+`"}`); status != http.StatusBadRequest {
			t.Errorf("%s in Windows-1252: status %d", action, status)
		}
	}
}
