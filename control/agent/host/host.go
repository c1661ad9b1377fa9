// Package host implements the agent's interfaces on a real machine: its service, installed files,
// certificates and data directory.
package host

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Service is a command that controls the service of `ursula serve`.
type Service string

// Start implements agent.Service.
func (s Service) Start(ctx context.Context) error { return s.do(ctx, "start") }

// Restart implements agent.Service.
func (s Service) Restart(ctx context.Context) error { return s.do(ctx, "restart") }

// Stop stops the service.
func (s Service) Stop(ctx context.Context) error { return s.do(ctx, "stop") }

func (s Service) do(ctx context.Context, verb string) error {
	line := strings.ReplaceAll(string(s), "{do}", verb)
	if output, err := run(ctx, "sh", "-c", line); err != nil {
		return fmt.Errorf("%s: %w: %s", line, err, output)
	}
	return nil
}

func run(ctx context.Context, name string, args ...string) (output string, err error) {
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	return fmt.Sprintf("%.500s", strings.TrimSpace(string(out))), err
}
