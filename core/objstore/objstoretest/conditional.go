package objstoretest

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/core/objstore"
)

// RunConditional tests the conditional writes of the store that open returns. Each
// subtest opens an empty one.
func RunConditional(t *testing.T, open func(t *testing.T) objstore.Conditional) {
	for name, test := range map[string]func(*testing.T, objstore.Conditional){
		"CreateOnce":         testCreateOnce,
		"ReplaceByVersion":   testReplaceByVersion,
		"OneCreatorWins":     testOneCreatorWins,
		"NoReplacementLost":  testNoReplacementLost,
		"ReadIsLimited":      testReadIsLimited,
		"ConditionalBadKeys": testConditionalBadKeys,
		"ReadAged":           testReadAged,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

func testCreateOnce(t *testing.T, b objstore.Conditional) {
	v, err := b.Create(t.Context(), "a.x", []byte("fir"), []byte("st"))
	if err != nil || v == "" {
		t.Fatalf("Create = %q, %v", v, err)
	}
	if _, err := b.Create(t.Context(), "a.x", []byte("second")); !errors.Is(err, objstore.ErrConflict) {
		t.Fatalf("Create of what is there = %v", err)
	}
	wantRead(t, b, "a.x", "first", v)
	if err := b.Delete(t.Context(), "a.x"); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Create(t.Context(), "a.x", []byte("again")); err != nil {
		t.Fatalf("Create after Delete = %v", err)
	}
}

func testReplaceByVersion(t *testing.T, b objstore.Conditional) {
	if _, err := b.Replace(t.Context(), "a.x", "any", []byte("0")); !errors.Is(err, objstore.ErrConflict) {
		t.Fatalf("Replace of nothing = %v", err)
	}
	first, err := b.Create(t.Context(), "a.x", []byte("1"))
	if err != nil {
		t.Fatal(err)
	}
	second, err := b.Replace(t.Context(), "a.x", first, []byte("2"))
	if err != nil || second == first {
		t.Fatalf("Replace = %q, %v", second, err)
	}
	if _, err := b.Replace(t.Context(), "a.x", first, []byte("3")); !errors.Is(err, objstore.ErrConflict) {
		t.Fatalf("Replace of an old version = %v", err)
	}
	wantRead(t, b, "a.x", "2", second)
}

func testOneCreatorWins(t *testing.T, b objstore.Conditional) {
	var writers sync.WaitGroup
	var won atomic.Int32
	for i := range 8 {
		writers.Go(func() {
			switch _, err := b.Create(t.Context(), "a.x", []byte(strconv.Itoa(i))); {
			case err == nil:
				won.Add(1)
			case !errors.Is(err, objstore.ErrConflict):
				t.Error(err)
			}
		})
	}
	writers.Wait()
	if won.Load() != 1 {
		t.Fatalf("%d of 8 creators won", won.Load())
	}
}

// testNoReplacementLost has several writers increment a counter, and checks that no acknowledged
// increment is lost.
func testNoReplacementLost(t *testing.T, b objstore.Conditional) {
	const writers, steps = 4, 10
	if _, err := b.Create(t.Context(), "sum.x", []byte("0")); err != nil {
		t.Fatal(err)
	}
	var done sync.WaitGroup
	for range writers {
		done.Go(func() {
			for range steps {
				if err := increase(t, b, "sum.x"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	done.Wait()
	content, _, err := b.Read(t.Context(), "sum.x", 100)
	if want := fmt.Sprint(writers * steps); err != nil || string(content) != want {
		t.Fatalf("the sum is %q, %v; want %s", content, err, want)
	}
}

func increase(t *testing.T, b objstore.Conditional, key string) error {
	for {
		content, version, err := b.Read(t.Context(), key, 100)
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(string(content))
		if err != nil {
			return err
		}
		if _, err = b.Replace(t.Context(), key, version, []byte(strconv.Itoa(n+1))); !errors.Is(err, objstore.ErrConflict) {
			return err
		}
	}
}

func testReadIsLimited(t *testing.T, b objstore.Conditional) {
	put(t, b, "a.x", "12345")
	if _, _, err := b.Read(t.Context(), "a.x", 4); !errors.Is(err, objstore.ErrTooLarge) {
		t.Errorf("Read of 5 bytes with a limit of 4 = %v", err)
	}
	if _, _, err := b.Read(t.Context(), "b.x", 4); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("Read of nothing = %v", err)
	}
}

func testReadAged(t *testing.T, b objstore.Conditional) {
	v, err := b.Create(t.Context(), "a.x", []byte("a"))
	if err != nil {
		t.Fatal(err)
	}
	content, version, age, err := b.ReadAged(t.Context(), "a.x", 1)
	if err != nil || string(content) != "a" || version != v || age < 0 {
		t.Errorf("ReadAged = %q, %q, %v, %v", content, version, age, err)
	}
	if _, _, _, err := b.ReadAged(t.Context(), "b.x", 1); !errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("ReadAged of nothing = %v", err)
	}
}

func testConditionalBadKeys(t *testing.T, b objstore.Conditional) {
	_, created := b.Create(t.Context(), "../a.x")
	_, replaced := b.Replace(t.Context(), "../a.x", "any")
	_, _, read := b.Read(t.Context(), "../a.x", 1)
	for _, err := range []error{created, replaced, read} {
		if !errors.Is(err, objstore.ErrKey) {
			t.Errorf("%v, want ErrKey", err)
		}
	}
}

func wantRead(t *testing.T, b objstore.Conditional, key, content string, version objstore.Version) {
	t.Helper()
	got, v, err := b.Read(t.Context(), key, 1<<20)
	if err != nil || string(got) != content || v != version {
		t.Errorf("Read(%s) = %.40q, %q, %v; want %.40q, %q", key, got, v, err, content, version)
	}
}
