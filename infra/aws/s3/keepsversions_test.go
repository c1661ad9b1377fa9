package s3_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"ursula/infra/aws/s3"
	"ursula/infra/aws/s3/s3test"
)

func TestADeletionShowsVersioning(t *testing.T) {
	setCredentials(t)
	for name, c := range map[string]struct {
		marker, id string
		want       bool
	}{
		"never enabled": {}, "null version": {id: "null"}, "enabled": {"true", "v1", true}, "suspended": {"true", "null", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := s3test.NewMock(s3test.Quirks{})
			b := double(t, s3.Options{}, func(w http.ResponseWriter, r *http.Request) {
				for header, value := range map[string]string{"X-Amz-Delete-Marker": c.marker, "X-Amz-Version-Id": c.id} {
					if r.Method == http.MethodDelete && value != "" {
						w.Header().Set(header, value)
					}
				}
				store.ServeHTTP(w, r)
			})
			if got, err := b.KeepsVersions(t.Context()); got != c.want || err != nil || len(store.Keys()) > 0 {
				t.Errorf("%s: %v, %v, leaving %v", name, got, err, store.Keys())
			}
		})
	}
}
