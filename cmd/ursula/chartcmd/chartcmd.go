// Package chartcmd is the hidden command with which the Helm chart's Job creates the certificates
// of a cluster. The image has no other program that could.
package chartcmd

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/usage"
	"ursula/core/base/textfile"
)

// New returns the command.
func New() *cobra.Command {
	return &cobra.Command{
		Use:    "chart-certificates SECRET SERVICE_ACCOUNT_DIRECTORY",
		Short:  "Create a Kubernetes Secret with certificates for nodes and edges, unless it exists",
		Hidden: true,
		Args:   usage.Args(cobra.ExactArgs(2)),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := openAPI(args[1])
			if err != nil {
				return err
			}
			defer api.client.CloseIdleConnections()
			files, err := newCertificates(time.Now())
			if err != nil {
				return err
			}
			result, err := api.createSecret(cmd.Context(), args[0], files)
			if err != nil {
				return fmt.Errorf("create the Secret %s: %w", args[0], err)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "the Secret", args[0], result)
			return err
		},
	}
}

// api is the Kubernetes API server, as a pod reaches it.
type api struct {
	client                    *http.Client
	address, namespace, token string
}

// openAPI reads the pod's environment, and the files of its service account in dir.
func openAPI(dir string) (api, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return api{}, errors.New("KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set: this command runs in a pod")
	}
	files := map[string]string{}
	for _, name := range []string{"ca.crt", "namespace", "token"} {
		text, err := textfile.Read(filepath.Join(dir, name))
		if err != nil {
			return api{}, err
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return api{}, fmt.Errorf("%s has no certificate", filepath.Join(dir, "ca.crt"))
	}
	return api{
		client:    &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		address:   net.JoinHostPort(host, port),
		namespace: files["namespace"],
		token:     files["token"],
	}, nil
}

// maxRefusal is how many bytes of a refusal an error quotes.
const maxRefusal = 1000

// createSecret never replaces a Secret, so of any number of calls only one has an effect. The
// result says which case this was.
func (a api) createSecret(ctx context.Context, name string, files map[string][]byte) (result string, err error) {
	body, err := json.Marshal(map[string]any{"apiVersion": "v1", "kind": "Secret", "metadata": map[string]string{"name": name}, "data": files})
	if err != nil {
		return "", err
	}
	secrets := url.URL{Scheme: "https", Host: a.address, Path: "/api/v1/namespaces/" + a.namespace + "/secrets"}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, secrets.String(), bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header = http.Header{"Authorization": {"Bearer " + a.token}, "Content-Type": {"application/json"}}
	response, err := a.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusCreated {
		return "was created", nil
	}
	refusal, _ := io.ReadAll(io.LimitReader(response.Body, maxRefusal)) // the status may have to do
	// The update of a resource quota can conflict too.
	var status struct{ Reason string }
	if json.Unmarshal(refusal, &status) == nil && status.Reason == "AlreadyExists" {
		return "exists, and is unchanged", nil
	}
	return "", fmt.Errorf("%s: %s", response.Status, refusal)
}
