package guard_test

import (
	"net/http"
	"testing"

	"ursula/core/httpapi/access"
)

func TestWhoPinsInAPublicBucket(t *testing.T) {
	const owner = `allow = [{subject = "owner", may = ["read", "append"], bucket = "open", streams = "**"}]`
	for public, readerPins := range map[string]bool{
		"": false,
		`public = [{bucket = "open", streams = "**", pin = false}]`: false,
		`public = [{bucket = "open", streams = "**", pin = true}]`:  true,
	} {
		f := newFixture(t, public+"\n"+owner)
		for who, pins := range map[string]bool{"ann": readerPins, "owner": true} {
			if grant, err := f.question(http.MethodPut, who, access.Read, "open/a"); err != nil || grant.NoPin == pins {
				t.Errorf("%s with %q: %+v, %v", who, public, grant, err)
			}
		}
	}
}
