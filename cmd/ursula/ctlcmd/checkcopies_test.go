package ctlcmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/control/admin"
	"ursula/core/cold/backup"
)

func TestARemovalWaitsUntilTheCopiesAreVerified(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) <= 2 {
			w.WriteHeader(http.StatusConflict)
			_, _ = io.WriteString(w, `{"code":"checking-copies","detail":"node 1 has read 2 of 3"}`)
			return
		}
		w.WriteHeader(http.StatusAccepted)
		_, _ = io.WriteString(w, `{"member_list":2}`)
	}))
	defer server.Close()
	remove := []string{"cluster", "remove", "4", "--no-wait", "--admin", server.URL}
	if _, _, err := shell(t, append(remove, "--timeout", "1ns")...); err == nil || !strings.Contains(err.Error(), "nothing is changed") {
		t.Errorf("with too little time: %v", err)
	}
	if _, said, err := shell(t, remove...); err != nil || requests.Load() != 3 || !strings.Contains(said, "has read 2 of 3") {
		t.Errorf("%v after %d requests\n%s", err, requests.Load(), said)
	}
}

// verifying has a backup whose deletion is accepted at the third request.
type verifying struct {
	slow
	requests int
}

func (v *verifying) DeleteUnlessLastCopy(ctx context.Context, name string) error {
	if v.requests++; v.requests < 3 {
		return fmt.Errorf("%w: 7 objects have passed so far", backup.ErrVerifying)
	}
	return v.DeleteBackup(ctx, name)
}

func TestADeletionOfABackupWaitsUntilItsReplacementIsVerified(t *testing.T) {
	server := httptest.NewServer(admin.NewBackups(&verifying{b: admin.Backup{Name: "b"}}, func() string { return secret }, nil))
	defer server.Close()
	remove := []string{"backup", "delete", "b", "--admin", server.URL}
	if _, _, err := shell(t, append(remove, "--timeout", "1ns")...); err == nil || !strings.Contains(err.Error(), "nothing is changed") {
		t.Errorf("with too little time: %v", err)
	}
	if _, said, err := shell(t, remove...); err != nil || !strings.Contains(said, "7 objects") || !strings.Contains(said, "b: deleted") {
		t.Errorf("%v\n%s", err, said)
	}
}
