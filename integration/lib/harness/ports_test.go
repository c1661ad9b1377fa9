package harness

import (
	"errors"
	"net"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
)

// TestAnAddressIsGivenOnce asks for many, of which two would be the same by chance, and
// listens at none.
func TestAnAddressIsGivenOnce(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux can reserve a port at which nobody listens")
	}
	const many = 500
	given := map[string]bool{}
	for range many {
		given[Address(t, "127.0.0.1")] = true
	}
	if len(given) != many {
		t.Errorf("%d addresses were given %d times", len(given), many)
	}
}

// TestAnAddressIsHeldBetweenListeners checks that the port stays taken, and refuses connections,
// while its server is down.
func TestAnAddressIsHeldBetweenListeners(t *testing.T) {
	address := Address(t, "127.0.0.1")
	for range 2 {
		listener, err := Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		Unlisten(listener)
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial without a listener: %v", err)
		}
		// A dialer binds without SO_REUSEADDR.
		stranger := net.Dialer{LocalAddr: listener.Addr()}
		if _, err := stranger.Dial("tcp", Address(t, "127.0.0.1")); runtime.GOOS == "linux" && !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("bind to the port: %v", err)
		}
	}
}

// TestAnAddressIsFreeWhileProcessesStart listens at one address repeatedly while other goroutines
// start processes.
func TestAnAddressIsFreeWhileProcessesStart(t *testing.T) {
	var others errgroup.Group
	defer others.Wait()
	done := make(chan struct{})
	defer close(done)
	for range 4 {
		others.Go(func() error {
			for {
				select {
				case <-done:
					return nil
				default:
					_ = exec.Command("true").Run()
				}
			}
		})
	}
	address := Address(t, "127.0.0.1")
	for range 1000 {
		listener, err := Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		Unlisten(listener)
	}
}
