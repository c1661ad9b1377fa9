package storecmd

import (
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/objstore"
	"ursula/infra/aws/s3/s3test"
)

func TestRestoreChecksTheStoreThatItContinuesIn(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	source := "dir:" + filepath.Join(t.TempDir(), "store")
	synctest.Test(t, func(t *testing.T) { // the directories of the inner test end with it
		if err := os.CopyFS(strings.TrimPrefix(source, "dir:"), os.DirFS(strings.TrimPrefix(lose(t), "dir:"))); err != nil {
			t.Fatal(err)
		}
	})
	for quirks, want := range map[s3test.Quirks]error{
		{IgnoresConditions: true}: objstore.ErrUnconditional,
		{RejectsQuotedETag: true}: nil,
	} {
		store := s3test.NewMock(quirks)
		server := httptest.NewServer(store)
		_, err := run(t, NewRestore(), "--from", source, "--to", "s3://bucket/p", "--promote", "--s3-endpoint", server.URL, "--s3-path-style",
			"--data", filepath.Join(t.TempDir(), "data"))
		server.Close()
		if !errors.Is(err, want) || (len(store.Keys()) == 0) != (want != nil) {
			t.Errorf("%+v: %v; the store has %v", quirks, err, store.Keys())
		}
	}
}
