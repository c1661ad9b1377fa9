package agentcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ursula/cmd/ursula/coldstore"
	"ursula/cmd/ursula/confirm"
	"ursula/cmd/ursula/usage"
	"ursula/control/agent"
	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
)

type recoverFlags struct {
	state   string
	request agent.Request
	also    []string
	prefer  string
	partial bool
	cancel  bool
}

func newRecover() *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Replace a lost cluster with a new one that starts on this machine",
		Long: `Replace a lost cluster with a new one that starts on this machine.

Run it as root on one machine, preferably one whose disk has survived. It uses the node name, data directory and object
store of that machine's agent, and keeps the newest state found on the disk or in the store. The other machines then join
the new cluster automatically.

Old data directories are never deleted: each machine moves its own into the subdirectory "previous". After an
interruption, run the same command again.`,
		Example: `  sudo ursula agent recover
  sudo ursula agent recover --backup before-upgrade --force`,
		Args: usage.Args(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	set := cmd.Flags()
	set.StringVar(&f.state, "state", defaultState, "state `directory` of this machine's agent")
	set.StringVar(&f.request.Backup, "backup", "", "`name` of a backup to restore instead of the newest state")
	set.StringVar(&f.request.From, "from", "", "another `store` to copy the streams from; existing objects move to the prefix retired/")
	set.BoolVar(&f.request.Empty, "empty", false, "create an empty cluster; existing objects move to the prefix retired/")
	set.StringArrayVar(&f.also, "also", nil, "copy of another survivor's data `directory`, taken after its node stopped; repeat it for each one")
	set.StringSliceVar(&f.request.Without, "without", nil, "comma-separated `nodes` whose data to abandon, although their last report showed data")
	set.StringVar(&f.prefer, "prefer", "", "`history` to continue if they have diverged: disk, store, or a directory of --also")
	set.BoolVar(&f.partial, "partial", false, "accept the listed losses, and keep everything else")
	set.BoolVar(&f.request.Force, "force", false, "replace a cluster that has a quorum, or whose other disks hold data that would not be recovered")
	set.BoolVar(&f.cancel, "cancel", false, "abandon an interrupted recovery, and let the nodes start again")
	confirm.AddFlag(cmd)
	return cmd
}

func (f *recoverFlags) run(cmd *cobra.Command) error {
	if err := f.validate(cmd); err != nil {
		return err
	}
	m, err := loadMachine(f.state)
	if err != nil {
		return err
	}
	o, err := m.options(cmd.Context(), f.state)
	if err != nil {
		return err
	}
	yes, _ := cmd.Flags().GetBool("yes")
	r := agent.Recovery{
		Options: o,
		Builder: builder{cmd: cmd, node: m.Node, cold: coldStore(m.S3), prefer: f.prefer, partial: f.partial, yes: yes},
		Confirm: func(action string) error { return confirm.Ask(cmd, "%s", action) },
		Say:     func(format string, args ...any) { fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...) },
	}
	if f.cancel {
		return r.Cancel(cmd.Context(), f.request.Without)
	}
	for _, dir := range f.also {
		id, err := datadir.Inspect(vfs.OS{}, dir)
		if err != nil {
			return fmt.Errorf("--also %s: %w", dir, err)
		}
		f.request.Also = append(f.request.Also, agent.Copy{Path: dir, Disk: id.Disk, Written: lastWritten(dir)})
	}
	return r.Run(cmd.Context(), f.request)
}

// lastWritten returns when the journal of a data directory was last modified, zero if it cannot
// tell.
func lastWritten(dir string) (last time.Time) {
	// The recovery reports what it cannot read.
	entries, _ := os.ReadDir(filepath.Join(dir, "journal"))
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// validate refuses flags that would have no effect. It also refuses an empty value, such as that
// of an unset shell variable, which would otherwise ask for the newest state.
func (f *recoverFlags) validate(cmd *cobra.Command) error {
	set := cmd.Flags()
	for _, name := range []string{"backup", "from", "prefer"} {
		if flag := set.Lookup(name); flag.Changed && flag.Value.String() == "" {
			return usage.Errorf("--%s is empty", name)
		}
	}
	for _, names := range [][]string{
		{"cancel", "backup", "from", "empty", "also", "prefer", "partial", "force"},
		{"empty", "backup", "from", "also", "prefer", "partial"},
		{"backup", "also", "prefer"},
		{"from", "also", "prefer"},
	} {
		for _, other := range names[1:] {
			if set.Changed(names[0]) && set.Changed(other) {
				return usage.Errorf("--%s and --%s exclude each other", names[0], other)
			}
		}
	}
	if !set.Changed("from") {
		return nil
	}
	if err := (coldstore.Description{URL: f.request.From}).Validate(); err != nil {
		return usage.Errorf("--from: %w", err)
	}
	f.request.From = strings.TrimSuffix(f.request.From, "/")
	return nil
}

// machineFile, in the agent's directory, has the arguments that the agent was last started with.
const machineFile = "agent.json"

const maxMachineFile = 1 << 20

// machine is what `agent recover` needs to know of the agent's command line and environment. It has
// no credentials.
type machine struct {
	Cluster  string            `json:"cluster"`
	Node     string            `json:"node"`
	Data     string            `json:"data"`
	Service  string            `json:"service"`
	Own      map[string]string `json:"set"`
	S3       coldstore.S3      `json:"s3"`
	Interval time.Duration     `json:"interval"`
	Busy     time.Duration     `json:"busy_interval"`
}

// save writes the file. It adds what a shell on the machine would not have: the region and the
// endpoint in the agent's environment, and its working directory.
func (m machine) save(state string) (err error) {
	m.S3.Region = cmp.Or(m.S3.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	m.S3.Endpoint = cmp.Or(m.S3.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if m.Data, err = filepath.Abs(m.Data); err != nil {
		return err
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS{}, filepath.Join(state, machineFile), append(text, '\n'))
}

func loadMachine(state string) (m machine, err error) {
	name := filepath.Join(state, machineFile)
	text, err := vfs.ReadFile(vfs.OS{}, name, maxMachineFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return m, fmt.Errorf("%s is missing: start an agent of this release on the machine first, or name its directory with --state", name)
	case errors.Is(err, fs.ErrPermission):
		return m, fmt.Errorf("%w: run the command as the agent's user, usually with sudo", err)
	case err == nil:
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		return m, fmt.Errorf("read %s: %w", name, err)
	}
	return m, nil
}
