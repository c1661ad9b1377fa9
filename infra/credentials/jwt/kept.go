package jwt

import (
	"encoding/json"
	"fmt"
)

// Directory keeps small files. Load returns nil for a file that is not there.
type Directory interface {
	Load(name string) ([]byte, error)
	Save(name string, content []byte) error
}

// keysFile holds the keys that the issuer published last, so that a node can start while the
// issuer is down. It is a JSON Web Key Set with the name of the issuer.
const keysFile = "issuer-keys.json"

type keptKeys struct {
	Issuer string            `json:"issuer"`
	Keys   []json.RawMessage `json:"keys"`
}

// Keep has Watch save the keys in d, and begins with those that are there. Call it before Watch.
func (i *Issuer) Keep(d Directory) error {
	i.directory = d
	text, err := d.Load(keysFile)
	if err != nil || text == nil {
		return err
	}
	var kept keptKeys
	if err := json.Unmarshal(text, &kept); err != nil {
		return fmt.Errorf("%s: %w", keysFile, err)
	}
	if kept.Issuer != i.options.Issuer {
		return nil // the setting has changed
	}
	i.kept = parseKeys(kept.Keys)
	i.keys.current.CompareAndSwap(nil, i.kept) // newer ones may be there
	return nil
}

// save keeps the keys for the next start, unless the directory has them.
func (i *Issuer) save(p *published) error {
	if i.directory == nil || p == nil || p.same(i.kept) {
		return nil
	}
	kept := keptKeys{Issuer: i.options.Issuer, Keys: []json.RawMessage{}}
	for _, k := range p.keys {
		text, err := json.Marshal(k.members)
		if err != nil {
			return fmt.Errorf("%s: %w", keysFile, err)
		}
		kept.Keys = append(kept.Keys, text)
	}
	text, err := json.MarshalIndent(kept, "", "  ")
	if err != nil {
		return fmt.Errorf("%s: %w", keysFile, err)
	}
	if err := i.directory.Save(keysFile, text); err != nil {
		return err
	}
	i.kept = p
	return nil
}
