package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/coldstore"
)

func loadStore(t *testing.T, url string, args ...string) (coldstore.Description, error) {
	t.Helper()
	flags := pflag.NewFlagSet("restore", pflag.ContinueOnError)
	AddStoreFlags(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return LoadStore(flags, url)
}

func TestStoreOfACommand(t *testing.T) {
	t.Setenv("URSULA_S3_ENDPOINT", "https://from-env")
	t.Setenv("URSULA_S3_REGION", "env-1")
	got, err := loadStore(t, "s3://bucket/p", "--s3-region=flag-1", "--s3-path-style")
	want := coldstore.Description{URL: "s3://bucket/p", Endpoint: "https://from-env", Region: "flag-1", PathStyle: true}
	if err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestStoreOfACommandThatIsNone(t *testing.T) {
	t.Setenv("URSULA_S3_PATH_STYLE", "perhaps")
	_, err := loadStore(t, "bucket", "--s3-endpoint=minio:9000")
	for _, want := range []string{`"bucket" is not a store such as`, "s3-path-style:", "s3-endpoint:"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("no %q in %v", want, err)
		}
	}
}
