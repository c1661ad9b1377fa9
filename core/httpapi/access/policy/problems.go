package policy

import (
	"errors"
	"fmt"
)

// maxProblems limits the mistakes that one error describes.
const maxProblems = 100

// problems collects the distinct mistakes of a file.
type problems struct {
	found []error
	seen  map[string]bool
}

// add ignores nil, and repetitions: the rules from one TOML table repeat its error.
func (p *problems) add(errs ...error) {
	for _, err := range errs {
		if err == nil || p.full() || p.seen[err.Error()] {
			continue
		}
		if p.seen == nil {
			p.seen = map[string]bool{}
		}
		p.found, p.seen[err.Error()] = append(p.found, err), true
	}
}

func (p *problems) full() bool { return len(p.found) == maxProblems }

// err returns nil if there are no mistakes.
func (p *problems) err() error {
	all := errors.Join(p.found...)
	if p.full() {
		return fmt.Errorf("%w\nonly the first %d mistakes are listed", all, maxProblems)
	}
	return all
}
