package main

import (
	"archive/tar"
	"bytes"
	"time"
)

// entry is a file of an archive, or a directory if its name ends in "/".
type entry struct {
	name    string
	mode    int64
	owner   int // user and group
	content []byte
}

// writeTar makes an archive of entries that carry the same time.
func writeTar(entries []entry, at time.Time) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		header := &tar.Header{
			Name: e.name, Mode: e.mode, Uid: e.owner, Gid: e.owner, Size: int64(len(e.content)), ModTime: at,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(e.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}
