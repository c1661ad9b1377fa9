package ctlcmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ursula/control/admin"
	"ursula/core/base/backoff"
)

// progressEvery is how often submit prints the progress of a verification.
const progressEvery = 30 * time.Second

// submit makes a request, and repeats it while the nodes verify the copies that stay. It does so
// with --no-wait too, because the change has not begun.
func (w *waitFlags) submit(cmd *cobra.Command, client *admin.Client, request func() error) error {
	var said time.Time
	for began := time.Now(); ; {
		err := request()
		if !admin.ChecksCopies(err) {
			return err
		}
		if time.Since(began) >= w.timeout {
			return fmt.Errorf("nothing is changed after %v; repeat the command within ten minutes, or raise --timeout: %w", w.timeout, err)
		}
		if time.Since(said) >= progressEvery {
			said = time.Now()
			cmd.PrintErrln("progress:", err)
		}
		if err := backoff.Sleep(cmd.Context(), client.Pause); err != nil {
			return err
		}
	}
}
