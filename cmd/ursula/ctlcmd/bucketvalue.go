package ctlcmd

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ursula/core/base/quantity"
)

// settingValue converts the value of a bucket's setting to JSON. A size or duration with a unit is converted to the unit
// that the setting's name ends with.
func settingValue(name, value string) (json.RawMessage, error) {
	if json.Valid([]byte(value)) {
		return json.RawMessage(value), nil
	}
	var n int64
	var err error
	switch unit := name[strings.LastIndexByte(name, '_')+1:]; unit {
	case "bytes":
		n, err = quantity.ParseSize(value)
	case "seconds":
		n, err = wholeUnits(value, time.Second, unit)
	case "days":
		n, err = wholeUnits(value, 24*time.Hour, unit)
	default:
		err = fmt.Errorf("%q is not a number, true, false or null", value)
	}
	return strconv.AppendInt(nil, n, 10), err
}

// wholeUnits does not round, because these settings decide when data is deleted.
func wholeUnits(text string, unit time.Duration, name string) (int64, error) {
	d, err := quantity.ParseDuration(text)
	if err == nil && d%unit != 0 {
		err = fmt.Errorf("%q is not a whole number of %s", text, name)
	}
	return int64(d / unit), err
}
