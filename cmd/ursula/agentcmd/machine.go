package agentcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/storage/vfs"
)

// machineFile, in the agent's directory, has the arguments that the agent was last started with.
const machineFile = "agent.json"

// machine is what `agent recover` needs to know of the agent's command line and environment.
// It has no credentials.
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
	text, err := vfs.ReadFile(vfs.OS{}, name, maxObject)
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
