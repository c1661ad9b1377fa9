package membership

import (
	"encoding/json"
	"fmt"
)

// RecordKey names the record that holds the member list, in group 0.
const RecordKey = "cluster/members"

// format is the version of the JSON forms of this package.
const format = 1

// MaxEncoded is the size in bytes of the largest encoded value of this package.
const MaxEncoded = 2 << 20

// Encode returns the member list as JSON (docs/formats/control.md).
func (r List) Encode() ([]byte, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	return encode(struct {
		Format int `json:"format"`
		List
	}{format, r})
}

// DecodeList reads what Encode wrote. It refuses later formats and what is not
// a valid member list.
func DecodeList(data []byte) (List, error) {
	var r List
	if err := decode("member list", data, &r); err != nil {
		return List{}, err
	}
	return r, r.validate()
}

func encode(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err == nil && len(data) > MaxEncoded {
		err = refuse(ErrInvalid, "%d bytes are more than %d", len(data), MaxEncoded)
	}
	return data, err
}

func decode(what string, data []byte, into any) error {
	var head struct{ Format int }
	if len(data) > MaxEncoded {
		return refuse(ErrInvalid, "%s: %d bytes are more than %d", what, len(data), MaxEncoded)
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if head.Format != format {
		return refuse(ErrInvalid, "%s has format %d, and this program reads %d", what, head.Format, format)
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}
