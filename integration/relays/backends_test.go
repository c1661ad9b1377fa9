package relays

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// backend is a way to run one of the manual's relays.
type backend struct {
	name         string
	packages     string // the directory of its package.json
	build, serve string // shell commands, which get HOST and PORT
}

func backends() []backend {
	const node = "node --input-type=module -e "
	quick := []backend{
		{name: "express", serve: node + `'import { app } from "./express.js"; app.listen(process.env.PORT, process.env.HOST)'`},
		{name: "hono", serve: node + `'import { serve } from "@hono/node-server"; import app from "./hono.js";
			serve({ ...app, hostname: process.env.HOST, port: process.env.PORT })'`},
		{name: "fastapi", serve: "python3 -m uvicorn relay:app --host $HOST --port $PORT"},
	}
	return testtier.Scale(quick, append(quick,
		backend{name: "next", packages: "long", build: "../node_modules/.bin/next build", serve: "../node_modules/.bin/next start -H $HOST"},
		backend{name: "bun", packages: "long", serve: `../node_modules/.bin/bun --no-install -e 'import app from "./hono.js";
			Bun.serve({ ...app, hostname: process.env.HOST })'`},
	))
}

// session is the Authorization header of the backends' only user, who may use every stream but
// "secret".
const session = "Bearer session"

func pythonPath(t *testing.T) string { return "PYTHONPATH=" + harness.Path(t, "bin", "python-relays") }

// install writes the manual's files, unchanged, to a new directory. That is below the packages,
// because Next.js follows no link out of its project.
func (b backend) install(t *testing.T) string {
	dir, err := os.MkdirTemp(harness.Path(t, "integration", "relays", b.packages), ".app-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	files := map[string]string{
		"auth.js": `export const allowed = async (request, name) => request.headers.get("authorization") === "` + session + `" && name !== "secret";`,
		"auth.py": `async def allowed(request, name): return request.headers.get("authorization") == "` + session + `" and name != "secret"`,
	}
	for _, title := range []string{"// relay.js", "// express.js", "// hono.js", "// app/v1/stream/[...name]/route.js", "# relay.py"} {
		files[strings.Fields(title)[1]] = front.Example(t, title+"\n")
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return dir
}

// start runs the backend in front of a server, and returns its URL.
func (b backend) start(t *testing.T, server, token string) string {
	address := harness.Address(t, "127.0.0.1")
	host, port, _ := strings.Cut(address, ":")
	shell := []string{
		"env", "-C", b.install(t), "HOST=" + host, "PORT=" + port, "URSULA_URL=" + server, "URSULA_TOKEN=" + token,
		"NEXT_TELEMETRY_DISABLED=1", "DO_NOT_TRACK=1", "no_proxy=127.0.0.1", pythonPath(t), "sh", "-c",
	}
	output, err := exec.CommandContext(t.Context(), shell[0], append(shell[1:], b.build)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", b.build, err, output)
	}
	harness.Daemon(t, func(context.Context) error {
		response, err := http.Head("http://" + address)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}, append(shell, "exec "+b.serve)...)
	return "http://" + address
}
