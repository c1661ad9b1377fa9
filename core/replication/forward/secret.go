package forward

import (
	"slices"

	"ursula/core/base/rpc"
	"ursula/core/stream"
)

// IsSecret reports whether the payload of a call proposes a command that may contain keys or
// credentials.
func IsSecret(m rpc.Method, payload []byte) bool {
	switch m {
	case rpc.Propose:
		return isSecretProposal(payload)
	case rpc.ProposeAll:
		parts, err := cutParts(payload)
		return err != nil || slices.ContainsFunc(parts, isSecretProposal)
	}
	return false
}

func isSecretProposal(payload []byte) bool {
	_, _, command, err := cutGroup(payload)
	return err != nil || stream.IsSecretCommand(command)
}
