package rollback

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
)

type files map[string][]byte

func (f files) Load(name string) ([]byte, error) { return f[name], nil }

func (f files) Save(name string, content []byte) error {
	f[name] = content
	return nil
}

func three() membership.List {
	return membership.List{Version: 1, Members: []membership.Member{{ID: "1", Disk: "d1"}, {ID: "2", Disk: "d2"}, {ID: "3", Disk: "d3"}}}
}

// memory returns what node 1 or 2 knows; all that node 3 acknowledged, it told node 1.
func memory(t *testing.T, f files, heard LogEnd) *Memory {
	t.Helper()
	m, err := Open(f, three, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	m.SetSource(func(note func(string, uint32, LogEnd)) {
		if heard != (LogEnd{}) {
			note("d3", 0, heard)
			note("stranger", 0, heard)
		}
	})
	return m
}

// Node 1 heard what node 3 acknowledged, and told node 2, which still knows it after a
// restart.
func TestMembersTellForThoseThatAreAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, kept := memory(t, files{}, LogEnd{3, 90}), files{}
		two := memory(t, kept, LogEnd{})
		ctx, stop := context.WithCancel(t.Context())
		go two.Run(ctx, "2", func(_ context.Context, peer, directory string) ([]byte, error) {
			if peer != "1" {
				return nil, errors.New("away")
			}
			return one.Answer(directory)
		})
		time.Sleep(2 * pause)
		stop()
		synctest.Wait()
		again := memory(t, kept, LogEnd{})
		check := Check{Node: "3", Directory: "d3", Ask: func(_ context.Context, _, directory string) ([]byte, error) {
			return again.Answer(directory)
		}}
		if err := check.Start(t.Context(), []string{"2"}, []LogEnd{{3, 90}}); err != nil {
			t.Errorf("the directory as it was: %v", err)
		}
		if err := check.Start(t.Context(), []string{"2"}, []LogEnd{{3, 89}}); !errors.Is(err, ErrRolledBack) {
			t.Errorf("without the last entry: %v", err)
		}
		if len(again.known) != 1 {
			t.Errorf("it remembers %v", again.known)
		}
	})
}

// A member that hangs does not keep the others from being asked.
func TestAMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memory(t, files{}, LogEnd{})
		m.exchange(t.Context(), "2", func(ctx context.Context, peer, _ string) ([]byte, error) {
			if peer == "3" {
				return []byte(`{"0": {"term": 3, "index": 90}}`), ctx.Err()
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})
		if m.known["d1"][0] != (LogEnd{3, 90}) {
			t.Errorf("it knows %v", m.known)
		}
	})
}

// A member that is away when the node starts is asked when it is back. What the node has
// acknowledged by then is no sign of an older copy.
func TestMembersThatWereAwayAreAskedLater(t *testing.T) {
	for _, row := range []struct {
		name string
		end  LogEnd // end of the logs when node 2 is back
		old  bool
		busy bool // the member stayed connected, but did not answer
	}{{"sound", LogEnd{4, 100}, false, false}, {"an older copy", LogEnd{3, 80}, true, false}, {"a busy member", LogEnd{3, 80}, true, true}} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				two, back := memory(t, files{}, LogEnd{4, 100}), make(chan struct{})
				check := Check{Node: "3", Directory: "d3", Ask: func(_ context.Context, _, directory string) ([]byte, error) {
					select {
					case <-back:
						return two.Answer(directory)
					default:
						return nil, errors.New("away")
					}
				}}
				if err := check.Start(t.Context(), []string{"2"}, []LogEnd{{3, 80}}); err != nil {
					t.Fatalf("with nobody to ask: %v", err)
				}
				changed := back
				if row.busy {
					changed = nil
				}
				finished := make(chan error, 1)
				go func() {
					finished <- check.Finish(t.Context(), func() <-chan struct{} { return changed }, func() []LogEnd { return []LogEnd{row.end} })
				}()
				synctest.Wait()
				close(back)
				if err := <-finished; errors.Is(err, ErrRolledBack) != row.old {
					t.Error(err)
				}
			})
		})
	}
}

// In a large cluster the others are asked by turns.
func TestEveryMemberIsAskedInTurn(t *testing.T) {
	var m Memory
	var members []membership.Member
	for i := range 11 {
		members = append(members, membership.Member{ID: strconv.Itoa(i)})
	}
	asked := map[string]int{}
	for range 5 {
		for _, id := range m.next("0", members) {
			asked[id]++
		}
	}
	for i := 1; i < 11; i++ {
		if asked[strconv.Itoa(i)] != 2 {
			t.Errorf("asked in 5 rounds: %v", asked)
		}
	}
}
