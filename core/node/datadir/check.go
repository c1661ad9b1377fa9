package datadir

import (
	"errors"
	"io/fs"
)

// Check returns the error with which a start would refuse a directory, as far as its identity and
// its marks tell. It takes no lock and changes nothing, so a node may be running. A directory
// without an identity passes.
func Check(o Options, standalone bool) error {
	d := &Directory{files: o.FS, dir: o.Dir}
	if err := errors.Join(checkSeeded(o.FS, o.Dir), d.checkRefusal()); err != nil {
		return err
	}
	id, err := Inspect(o.FS, o.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case standalone:
		return errors.Join(id.checkOptions(&o), id.CheckStandalone())
	}
	return errors.Join(id.checkOptions(&o), RefuseDrill(o.FS, o.Dir))
}
