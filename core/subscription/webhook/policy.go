package webhook

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// ErrRejected means that a URL, or an address of its host, is not a permitted target.
var ErrRejected = errors.New("webhook URL rejected")

// Policy says which targets are permitted. The zero Policy permits https to public addresses only.
type Policy struct {
	// AllowLoopback also permits http and https to the machine itself, for development: when the
	// URL names it ("localhost", 127.0.0.1, [::1]), never when some other name resolves to it.
	AllowLoopback bool
}

// CheckURL checks the text of a URL. Errors wrap ErrRejected.
func (p Policy) CheckURL(raw string) error {
	target, err := url.Parse(raw)
	if err != nil {
		return fmt.Errorf("%w: not a URL", ErrRejected)
	}
	host := target.Hostname()
	switch {
	case host == "":
		return fmt.Errorf("%w: it names no host", ErrRejected)
	case target.User != nil:
		return fmt.Errorf("%w: it carries credentials", ErrRejected)
	case namesLoopback(host) && !p.AllowLoopback:
		return fmt.Errorf("%w: loopback targets need a server with --allow-loopback-webhooks", ErrRejected)
	case target.Scheme == "https":
	case target.Scheme != "http":
		return fmt.Errorf("%w: the scheme must be https", ErrRejected)
	case !namesLoopback(host):
		return fmt.Errorf("%w: plain http is for loopback targets only", ErrRejected)
	}
	address, err := netip.ParseAddr(host)
	if err != nil {
		return nil // names are checked when they are resolved
	}
	return p.checkAddress(host, address)
}

// checkAddress checks an address of host.
func (p Policy) checkAddress(host string, address netip.Addr) error {
	if address.IsLoopback() && p.AllowLoopback && namesLoopback(host) {
		return nil
	}
	if !public(address) {
		return fmt.Errorf("%w: %s is not a public address", ErrRejected, address)
	}
	return nil
}

// namesLoopback reports whether a URL's host is this machine.
func namesLoopback(host string) bool {
	name := strings.TrimSuffix(strings.ToLower(host), ".")
	if name == "localhost" || strings.HasSuffix(name, ".localhost") {
		return true
	}
	address, err := netip.ParseAddr(host)
	return err == nil && address.IsLoopback() && !address.Is4In6()
}

// public reports whether an address belongs to the public internet: for IPv4 any outside of
// reserved4, for IPv6 the global unicast range without reserved6. IPv6 addresses that contain an
// IPv4 address (mapped, NAT64, 6to4, Teredo) never do.
func public(address netip.Addr) bool {
	if address.Zone() != "" {
		return false
	}
	switch {
	case address.Is4():
		return !within(reserved4(), address)
	case address.Is4In6():
		return false
	}
	return globalUnicast().Contains(address) && !within(reserved6(), address)
}

func within(ranges []string, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(r string) bool { return netip.MustParsePrefix(r).Contains(address) })
}

// reserved4 lists the IANA special-purpose ranges, and one address of a cloud that serves metadata
// from public space.
func reserved4() []string {
	return []string{
		"0.0.0.0/8",        // this network
		"10.0.0.0/8",       // private
		"100.64.0.0/10",    // carrier-grade NAT
		"127.0.0.0/8",      // loopback
		"168.63.129.16/32", // Azure's host agent
		"169.254.0.0/16",   // link-local, cloud metadata
		"172.16.0.0/12",    // private
		"192.0.0.0/24",     // IETF protocol assignments
		"192.0.2.0/24",     // documentation
		"192.88.99.0/24",   // 6to4 relays
		"192.168.0.0/16",   // private
		"198.18.0.0/15",    // benchmarking
		"198.51.100.0/24",  // documentation
		"203.0.113.0/24",   // documentation
		"224.0.0.0/4",      // multicast
		"240.0.0.0/4",      // reserved, broadcast
	}
}

func globalUnicast() netip.Prefix { return netip.MustParsePrefix("2000::/3") }

// reserved6 lists the exceptions within the global unicast range, which has no unique-local,
// link-local, multicast or NAT64 addresses.
func reserved6() []string {
	return []string{
		"2001::/23",     // IETF protocol assignments, Teredo
		"2001:db8::/32", // documentation
		"2002::/16",     // 6to4
		"3fff::/20",     // documentation
	}
}
