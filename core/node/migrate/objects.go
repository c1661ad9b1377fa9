package migrate

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path"
	"strings"

	"ursula/core/cold/coldobject"
	"ursula/core/storage/vfs"
)

// The layout that cold objects 1 and 2 share (docs/internals/formats/cold-object.md). They differ
// in the headers of blocks and in the footer, so an object keeps its size, which the state records.
const (
	objectVersion  = 2
	blockHeader    = 8
	blockPayload   = 1 << 16
	footerBytes    = 56
	maxObjectBytes = 2 << 30
)

// convertObjects replaces one cold object at a time, so it needs little free space.
func convertObjects(o *Options) error {
	dirs, err := numberedDirs(o.FS, path.Join(o.Dir, coldDir), "g")
	if err != nil {
		return err
	}
	for done, dir := range dirs {
		names, err := o.FS.List(dir)
		if err != nil {
			return err
		}
		o.Logger.Info("migrating cold objects", "dir", dir, "files", len(names), "groups_left", len(dirs)-done)
		for _, name := range names {
			if err := convertObjectFile(o, dir, name); err != nil {
				return fmt.Errorf("cold object %s: %w", path.Join(dir, name), err)
			}
		}
		if err := o.FS.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

func convertObjectFile(o *Options, dir, name string) error {
	number, old := strings.CutSuffix(name, ".seg")
	id, ok := coldobject.ParseKey(path.Base(dir) + "/" + number + ".cold")
	if !old || !ok {
		return nil
	}
	content, err := vfs.ReadFile(o.FS, path.Join(dir, name), maxObjectBytes)
	if err != nil {
		return err
	}
	if !convertObject(id, content) {
		o.Logger.Warn("a cold object is damaged; its intact blocks stay readable", "object", id.Key())
	}
	if err := vfs.ReplaceFile(o.FS, path.Join(dir, number+".cold"), content); err != nil {
		return err
	}
	return o.FS.Remove(path.Join(dir, name))
}

// convertObject converts an object in place, and reports whether all of it was intact. A damaged
// part is left as it is, so that it never gets a valid checksum.
func convertObject(id coldobject.ID, content []byte) (intact bool) {
	table := crc32.MakeTable(crc32.Castagnoli)
	blocks := content
	if end := len(content) - footerBytes; end >= 0 && convertFooter(content[end:], table) {
		index := binary.LittleEndian.Uint64(content[end+32:])
		blocks, intact = content[:end-int(min(index, uint64(end)))], true
	}
	for number := uint32(0); len(blocks) > 0; number++ {
		block := blocks[:min(len(blocks), blockHeader+blockPayload)]
		intact = convertBlock(id, number, block, table) && intact
		blocks = blocks[len(block):]
	}
	return intact
}

func convertFooter(footer []byte, table *crc32.Table) (intact bool) {
	if string(footer[48:]) != "ursulseg" || crc32.Checksum(footer[4:], table) != binary.LittleEndian.Uint32(footer) {
		return false
	}
	binary.LittleEndian.PutUint16(footer[4:], objectVersion)
	copy(footer[48:], "ursucold")
	binary.LittleEndian.PutUint32(footer, crc32.Checksum(footer[4:], table))
	return true
}

func convertBlock(id coldobject.ID, number uint32, block []byte, table *crc32.Table) (intact bool) {
	if len(block) < blockHeader {
		return false
	}
	length := binary.LittleEndian.Uint32(block[4:])
	if length == 0 || length > uint32(len(block)-blockHeader) {
		return false
	}
	place := binary.LittleEndian.AppendUint32(nil, id.Group)
	place = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(place, id.Object), number)
	sum := crc32.Update(crc32.Checksum(block[blockHeader:][:length], table), table, place)
	if crc32.Update(sum, table, block[4:blockHeader]) != binary.LittleEndian.Uint32(block) {
		return false
	}
	binary.LittleEndian.PutUint16(block[4:], objectVersion)
	binary.LittleEndian.PutUint16(block[6:], uint16(length-1))
	binary.LittleEndian.PutUint32(block, crc32.Update(sum, table, block[4:blockHeader]))
	return true
}
