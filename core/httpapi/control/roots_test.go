package control_test

import (
	"fmt"
	"strings"
	"testing"

	"ursula/core/httpapi"
	"ursula/core/httpapi/control"
)

// at returns the same site with the subscription API of another root.
func (s *site) at(root string) *site {
	other := *s
	other.url = strings.TrimSuffix(s.url, control.Root) + root + "__ds"
	return &other
}

func TestURLsStayInTheRootAndKeysInTheBucket(t *testing.T) {
	for root, bucket := range map[string]string{httpapi.AliasRoot: "v1", httpapi.RootOf("v1"): "v1", httpapi.RootOf("acme"): "acme"} {
		t.Run(root, func(t *testing.T) {
			builtIn := newSite(t, control.Options{})
			builtIn.metadata.SetBucket("acme", 1)
			s, r := builtIn.at(root), newReceiver(t, `{}`)
			created := r.subscribe(s, "s")
			signing := created["webhook"].(object)["signing"].(object)
			if signing["jwks_url"] != s.url+"/jwks.json" || created["id"] != "s" {
				t.Errorf("created %v", created)
			}
			if list := s.want(200, "GET", "/subscriptions", ""); list["next_cursor"] != "s" {
				t.Errorf("listed %v", list)
			}
			s.streams.Write("/"+bucket+"/events/a", "1")
			n := <-r.requests
			if !verify(t, s, n) || n.object["callback_url"] != s.url+"/subscriptions/s/callback" {
				t.Errorf("notification %v", n)
			}
			key := builtIn.want(200, "GET", "/jwks.json", "")["keys"].([]any)[0].(object)
			if shared := key["kid"] == signing["kid"]; shared != (bucket == "v1") {
				t.Errorf("it has the key of the built-in bucket: %v", shared)
			}
			done := fmt.Sprintf(`{"wake_id":%q,"generation":%v}`, n.object["wake_id"], n.object["generation"])
			s.want(200, "POST", "/subscriptions/s/callback", done, n.object["callback_token"].(string))
		})
	}
}

func TestRootsThatHaveNoSubscriptions(t *testing.T) {
	s := newSite(t, control.Options{})
	missing := s.at(httpapi.RootOf("acme"))
	missing.wantError(404, "BUCKET_NOT_FOUND", "PUT", "/subscriptions/s", `{"type":"pull-wake","pattern":"*","wake_stream":"w"}`)
	missing.wantError(404, "BUCKET_NOT_FOUND", "GET", "/subscriptions", "")
	missing.wantError(404, "BUCKET_NOT_FOUND", "GET", "/jwks.json", "")
	missing.wantError(404, "SUBSCRIPTION_NOT_FOUND", "GET", "/subscriptions/s", "")
	s.at(httpapi.RootOf("acme%2Fstream%2F__ds%2Fsubscriptions%2Fmine%2Fx")).wantError(404, "NOT_FOUND", "DELETE", "/subscriptions/theirs", "")
}
