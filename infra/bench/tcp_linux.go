package bench

import (
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// From sock_diag(7).
const (
	diagRequestSize = 56 // inet_diag_req_v2
	diagMessageSize = 72 // inet_diag_msg, which attributes follow
	diagPortAt      = 4
	diagCookieAt    = 44
	diagInfo        = 2 // the attribute with tcp_info
	tcpEstablished  = 1
)

// readTCP reads the counters of the established IPv4 connections that have one of these local
// ports. Like ss, it asks the kernel by netlink, which needs no privileges and works for the
// sockets of other processes.
func readTCP(ports []int) (tcpReading, error) {
	if len(ports) == 0 {
		return nil, nil
	}
	reading := tcpReading{}
	err := dumpTCP(func(message []byte) {
		if slices.Contains(ports, int(binary.BigEndian.Uint16(message[diagPortAt:]))) {
			reading[binary.NativeEndian.Uint64(message[diagCookieAt:])] = countsOf(tcpInfo(message[diagMessageSize:]))
		}
	})
	if err != nil {
		return nil, fmt.Errorf("read the counters of TCP connections: %w", err)
	}
	return reading, nil
}

// readOwnTCP reads the counters of a connection that this process has dialed. Its local port would
// not identify it: the kernel gives the same port to connections with other destinations.
func readOwnTCP(c net.Conn) (tcpReading, error) {
	if secured, ok := c.(*tls.Conn); ok {
		c = secured.NetConn()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return nil, fmt.Errorf("a %T has no counters of TCP", c)
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err := cmp.Or(closed, err); err != nil {
		return nil, fmt.Errorf("read the counters of a TCP connection: %w", err)
	}
	return tcpReading{0: countsOf(*info)}, nil
}

func countsOf(info unix.TCPInfo) tcpCounts {
	return tcpCounts{
		sent: int64(info.Bytes_sent), received: int64(info.Bytes_received), packetsSent: int64(info.Segs_out), packetsReceived: int64(info.Segs_in),
	}
}

func dumpTCP(each func(message []byte)) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	const size = unix.SizeofNlMsghdr + diagRequestSize
	request, _ := binary.Append(nil, binary.NativeEndian, unix.NlMsghdr{Len: size, Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP})
	request = binary.NativeEndian.AppendUint32(append(request, unix.AF_INET, unix.IPPROTO_TCP, 1<<(diagInfo-1), 0), 1<<tcpEstablished)
	if _, err := unix.Write(fd, append(request, make([]byte, size-len(request))...)); err != nil {
		return err
	}
	for buffer := make([]byte, 64<<10); ; {
		n, err := unix.Read(fd, buffer)
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			if m.Header.Type == unix.SOCK_DIAG_BY_FAMILY {
				each(m.Data)
			} else if code := int32(binary.NativeEndian.Uint32(m.Data)); code < 0 {
				return syscall.Errno(-code)
			} else {
				return nil
			}
		}
	}
}

// tcpInfo finds tcp_info among attributes. Its length depends on the kernel's version.
func tcpInfo(attributes []byte) (info unix.TCPInfo) {
	for len(attributes) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if binary.NativeEndian.Uint16(attributes[2:]) == diagInfo {
			copy(unsafe.Slice((*byte)(unsafe.Pointer(&info)), unsafe.Sizeof(info)), attributes[unix.SizeofRtAttr:size])
		}
		attributes = attributes[min((size+3)&^3, len(attributes)):]
	}
	return info
}
