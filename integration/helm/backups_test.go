package helm

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/testtier"
	"ursula/integration/manual"
)

const backupsPage = "docs/operate/daily-backups.md"

func TestTheScheduleOfBackupsReachesOnlyTheNodes(t *testing.T) {
	testtier.In(t, testtier.Helm)
	const values = "image=u,auth.insecure=true,edges.count=1,settings.cold=s3://b/p"
	_, documented, _ := strings.Cut(manual.Read(t, backupsPage).Section("Back up every day")[1].Text, "--reuse-values")
	for args, want := range map[string]string{
		"":                               "",
		"--set backup=null":              "", // an earlier chart's values, with --reuse-values
		"--set-string backup.interval=0": "",
		documented:                       "--backup-interval=24h --backup-keep=7",
		"--set backup.interval=1h,backup.keep=48": "--backup-interval=1h --backup-keep=48",
	} {
		output, err := render(t, append([]string{"--set", values}, strings.Fields(args)...)...)
		if got := strings.Join(regexp.MustCompile(`--backup-[^"]*`).FindAllString(output, -1), " "); err != nil || got != want {
			t.Errorf("%q gives the flags %q, want %q: %v", args, got, want, err)
		}
	}
}

// integration/manual runs the command that the page shows first.
func TestTheCronJobRunsTheCopyWithoutAShell(t *testing.T) {
	testtier.In(t, testtier.Helm)
	page := manual.Read(t, backupsPage)
	job := page.Section("Copy in Kubernetes")[0].Text
	args := regexp.MustCompile(`args: \[(.*)\]`).FindStringSubmatch(job)[1]
	got := strings.Fields("ursula " + strings.NewReplacer(",", " ", "=", " ").Replace(args))
	if want := strings.Fields(page.Section("Copy the backups to another bucket")[0].Text); !slices.Equal(got, want) || strings.Contains(job, "command:") {
		t.Errorf("the job runs %q, want %q with the image's entry point", got, want)
	}
	if !testtier.IsLong() {
		return
	}

	// The API server warns of unknown fields, and of a pod that it would refuse.
	api, chart := startAPIServer(t), t.TempDir()
	api.do(t, "POST", "/api/v1/namespaces", object{"metadata": object{"name": "streams", "labels": object{"pod-security.kubernetes.io/warn": "restricted"}}}, nil)
	if err := os.Mkdir(filepath.Join(chart, "templates"), 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(chart, "Chart.yaml"), []byte("{apiVersion: v2, name: copy, version: 1.0.0}"))
	write(t, filepath.Join(chart, "templates", "job.yaml"), []byte(job))
	if output, err := api.helm("install", chart); err != nil || strings.Contains(strings.ToLower(output), "warning") {
		t.Errorf("%v: %s", err, output)
	}
}
