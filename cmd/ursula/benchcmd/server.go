package benchcmd

import (
	"cmp"
	"os"

	"github.com/spf13/pflag"

	"ursula/cmd/ursula/config"
	"ursula/infra/bench"
)

// serverFlags name what is loaded.
type serverFlags struct {
	name string
	urls []string
	pids []int
	tokenFlag
}

func (f *serverFlags) add(flags *pflag.FlagSet) {
	f.tokenFlag.add(flags)
	flags.StringVar(&f.name, "name", "server", "how the report calls it")
	flags.StringSliceVar(&f.urls, "url", []string{"http://" + config.Default().Listen + "/v1/stream"},
		"root of the streams; of a cluster one for each node, repeated or separated by commas")
	flags.IntSliceVar(&f.pids, "pid", nil, "process id of the server, or of each node, to measure CPU and memory")
}

func (f *serverFlags) target() (bench.Target, error) {
	t, err := target(f.name, f.urls, f.pids)
	return f.with(t), err
}

// tokenFlag is the credential for servers that want one.
type tokenFlag struct{ token string }

func (f *tokenFlag) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.token, "token", "", "bearer token for the server; empty: the one in URSULA_TOKEN, if any")
}

func (f *tokenFlag) with(t bench.Target) bench.Target {
	return t.WithToken(cmp.Or(f.token, os.Getenv("URSULA_TOKEN")))
}

// adminFlags name the nodes of a cluster by their admin addresses.
type adminFlags struct{ urls []string }

func (f *adminFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&f.urls, "admin", nil, "admin address of each node, such as http://127.0.0.1:4438")
}

func (f *adminFlags) target() (bench.Target, error) { return target("cluster", f.urls, nil) }
