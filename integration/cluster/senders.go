package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
)

// sharedHost is the address of the edges, and of all nodes on a system that has no other.
const sharedHost = "127.0.0.1"

// ownHost returns the loopback address that identifies a node.
func ownHost(node int) string { return fmt.Sprintf("127.0.0.%d", 10+node) }

// hasOwnHosts reports whether count nodes can each bind their ownHost. On macOS they cannot, unless
// an administrator has added the addresses.
func hasOwnHosts(count int) bool {
	for node := 1; node <= count; node++ {
		listener, err := net.Listen("tcp", ownHost(node)+":0")
		if err != nil {
			return false
		}
		listener.Close()
	}
	return true
}

// requireOwnHosts skips the test unless hasOwnHosts.
func requireOwnHosts(t testing.TB, count int) {
	t.Helper()
	if !hasOwnHosts(count) {
		t.Skipf("needs the loopback addresses %s to %s: on macOS, add each with `sudo ifconfig lo0 alias ADDRESS`",
			ownHost(1), ownHost(count))
	}
}

// identify returns the endpoint number of the process that dialed conn, and the bytes that it has
// read from conn to learn that. It rejects unknown senders, whose traffic no fault could target.
func (n *Network) identify(conn net.Conn) (from int, read []byte, err error) {
	if n.sharesHost {
		return n.identifyByHello(conn)
	}
	host := conn.RemoteAddr().(*net.TCPAddr).IP.String()
	from, ok := n.hosts[host]
	if !ok {
		return 0, nil, fmt.Errorf("no node has the address %s", host)
	}
	return from, nil, nil
}

func (n *Network) identifyByHello(conn net.Conn) (from int, read []byte, err error) {
	var hello bytes.Buffer
	id, err := readSenderID(io.TeeReader(conn, &hello))
	if err != nil {
		return 0, nil, err
	}
	if strings.HasPrefix(id, "edge:") {
		return outside, hello.Bytes(), nil
	}
	from, err = strconv.Atoi(id)
	if err != nil || from < 1 || from > len(n.proxies) {
		return 0, nil, fmt.Errorf("no node has the id %q", id)
	}
	return from, hello.Bytes(), nil
}

// Offsets in a hello; see docs/internals/formats/transport.md.
const (
	helloMagic    = "URSN"
	helloClass    = 6
	helloLength   = 8
	helloIdentity = 10
)

var errNoHello = errors.New("the connection does not begin with a hello in plain text")

// readSenderID reads a hello, and returns the id of the node or edge that sent it.
func readSenderID(r io.Reader) (string, error) {
	head := make([]byte, helloIdentity)
	if _, err := io.ReadFull(r, head); err != nil {
		return "", err
	}
	if !bytes.HasPrefix(head, []byte(helloMagic)) {
		return "", errNoHello
	}
	identity := make([]byte, binary.LittleEndian.Uint16(head[helloLength:]))
	if _, err := io.ReadFull(r, identity); err != nil {
		return "", err
	}
	_, afterCluster, err := cutField(identity)
	if err != nil {
		return "", err
	}
	id, _, err := cutField(afterCluster)
	return string(id), err
}

// cutField splits off a field that begins with its length.
func cutField(b []byte) (field, rest []byte, err error) {
	length, size := binary.Uvarint(b)
	if size <= 0 || length > uint64(len(b)-size) {
		return nil, nil, errNoHello
	}
	return b[size:][:length], b[size:][length:], nil
}
