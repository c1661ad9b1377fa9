package helm

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
)

// runJob runs the container of a pending pod to its end.
func (k *kubelet) runJob(ctx context.Context, c *container) error {
	if c.pod.Status.Phase != "Pending" {
		return nil
	}
	volumes, err := k.volumes(ctx, c.pod)
	if err != nil {
		return err
	}
	command := k.command(c, volumes)
	output, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	k.jobOutput = string(output)
	k.t.Logf("%s: %s", c.pod.Metadata.Name, output)
	phase := "Succeeded"
	if err != nil {
		phase = "Failed"
	}
	return k.api.try(ctx, "PATCH", pods+"/"+c.pod.Metadata.Name+"/status", object{"status": object{"phase": phase}}, nil)
}

// jobLog returns what the last Job has printed.
func (k *kubelet) jobLog() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.jobOutput
}

type secretVolume struct {
	SecretName string
	Items      []struct{ Key, Path string }
}

// mountSecret writes the items of a Secret that a Job has created.
func (k *kubelet) mountSecret(ctx context.Context, v secretVolume, dir string) error {
	var secret struct{ Data map[string][]byte }
	if err := k.api.try(ctx, "GET", namespace+"/secrets/"+v.SecretName, nil, &secret); err != nil {
		return err
	}
	for _, item := range v.Items {
		if err := os.WriteFile(filepath.Join(dir, item.Path), secret.Data[item.Key], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// mountAccount writes the files with which a pod reaches the API server as a service account.
func (k *kubelet) mountAccount(ctx context.Context, account, dir string) error {
	var request struct{ Status struct{ Token string } }
	if err := k.api.try(ctx, "POST", namespace+"/serviceaccounts/"+account+"/token", object{"spec": object{}}, &request); err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(k.api.dir, "apiserver.crt"))
	for name, text := range map[string]string{"token": request.Status.Token, "namespace": "streams", "ca.crt": string(ca)} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return err
}
