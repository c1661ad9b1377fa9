package terraform_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// attachProvider starts the AWS provider of the mirror once, for all later commands. Otherwise each
// command would compute the checksum of its 1.3 GB, and start it several times.
//
// Terraform reaches it through a proxy that hides the schemas of unused resource types, because
// decoding all of them takes most of the CPU time of a command.
func (w *workspace) attachProvider() {
	w.t.Helper()
	cmd := exec.Command(installed(w.t, "tools/plugins/*/hashicorp/aws/*/*/terraform-provider-aws*"), "-debug")
	sockets, err := os.MkdirTemp("", "provider-") // short enough for the name of a socket
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { os.RemoveAll(sockets) })
	cmd.Dir, cmd.Env = w.dir, append(slices.Clone(w.env), "TMPDIR="+sockets, "TF_LOG_SDK=off", "TF_LOG_PROVIDER=off", "TF_LOG_PROVIDER_AWS=off")
	reattach := serve(w.t, cmd, `TF_REATTACH_PROVIDERS='(.*)'`)

	var providers map[string]struct{ Addr struct{ String string } }
	if err := json.Unmarshal([]byte(reattach), &providers); err != nil {
		w.t.Fatal(err)
	}
	provider, proxy := providers["registry.terraform.io/hashicorp/aws"].Addr.String, filepath.Join(sockets, "proxy")
	l, err := net.Listen("unix", proxy)
	if err != nil {
		w.t.Fatal(err)
	}
	used := strings.Fields(w.shell(`grep -rhoE --include='*.tf' --include='*.hcl' 'aws_\w+' "$@"`, source(w.t, "terraform"), w.top))
	server := schemaFilter(provider, used)
	go func() { _ = server.Serve(l) }()
	w.t.Cleanup(func() { server.Close() })
	w.env = append(w.env, "TF_REATTACH_PROVIDERS="+strings.ReplaceAll(reattach, provider, proxy))
}

// schemaFilter returns a gRPC proxy to the provider at a Unix socket. It changes only the response
// of GetSchema.
func schemaFilter(socket string, used []string) *http.Server {
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	return &http.Server{Protocols: &h2c, Handler: &httputil.ReverseProxy{
		Rewrite:  func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "provider" },
		ErrorLog: log.New(io.Discard, "", 0), // Terraform cancels its log streams when it exits
		Transport: &http.Transport{Protocols: &h2c, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}},
		ModifyResponse: func(r *http.Response) error {
			if r.Request.URL.Path != "/tfplugin5.Provider/GetSchema" {
				return nil
			}
			defer r.Body.Close()
			const prefix = 5 // gRPC message prefix: a compression flag and the length
			frame, err := io.ReadAll(r.Body)
			if err != nil || len(frame) < prefix {
				return err
			}
			kept, err := usedSchemas(frame[prefix:], used)
			r.Body = io.NopCloser(bytes.NewReader(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(kept))), kept...)))
			return err
		},
	}}
}

// usedSchemas removes the unused resource types and data sources from a GetProviderSchema.Response.
func usedSchemas(message []byte, used []string) (kept []byte, err error) {
	// These fields are maps, whose entries begin with the type's name.
	const resourceSchemas, dataSourceSchemas = 2, 3
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil, protowire.ParseError(n)
		}
		field := message[:n]
		message = message[n:]
		if number == resourceSchemas || number == dataSourceSchemas {
			entry, _ := protowire.ConsumeBytes(field[1:])
			if name, _ := protowire.ConsumeString(entry[1:]); !slices.Contains(used, name) {
				continue
			}
		}
		kept = append(kept, field...)
	}
	return kept, nil
}
