package secrets_test

import (
	"errors"
	"strings"
	"testing"

	"ursula/core/objstore"
	"ursula/infra/aws/secrets"
	"ursula/infra/aws/secrets/secretstest"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestOneOfSeveralWritersWins(t *testing.T) {
	secretstest.Start(t)
	s, err := secrets.Open(t.Context(), "ursula/ca", "eu-central-1")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Read(t.Context()); !errors.Is(err, objstore.ErrNotFound) {
		t.Fatalf("a secret that does not exist: %v", err)
	}
	var version objstore.Version
	for _, round := range []string{"created", "replaced", "replaced again"} {
		errs := make(chan error, 2)
		for _, writer := range []string{" by one", " by another"} {
			go func() { errs <- s.Write(t.Context(), version, []byte(round+writer)) }()
		}
		if first, second := <-errs, <-errs; (first == nil) == (second == nil) || !errors.Is(errors.Join(first, second), objstore.ErrConflict) {
			t.Fatalf("%s: %v and %v", round, first, second)
		}
		value, next, err := s.Read(t.Context())
		if err != nil || next == version || !strings.HasPrefix(string(value), round+" by") {
			t.Fatalf("%s: %q (%v)", round, value, err)
		}
		version = next
	}
}
