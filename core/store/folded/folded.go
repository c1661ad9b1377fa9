// Package folded is a former name of configured.Folds. Only the tests of package streamcopy use it.
package folded

import (
	"ursula/core/store"
	"ursula/core/store/configured"
)

// NewReader is configured.NewFolds.
func NewReader(written store.Reader) configured.Folds { return configured.NewFolds(written) }
