package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"ursula/control/membership"
	"ursula/core/base/textfile"
)

// Wanted is the content of cluster.json: what the cluster is to be.
type Wanted struct {
	Version string          `json:"version"` // for people
	Program Program         `json:"program"`
	Nodes   map[string]Node `json:"nodes"`            // by name, which is the id in the cluster
	Serve   Settings        `json:"serve"`            // of `ursula serve`, by key
	Secret  string          `json:"secret,omitempty"` // with the CA of the nodes
	Edges   string          `json:"edges,omitempty"`  // secret that gets the certificate of edges
}

// Program is where a build of ursula is. Without URL the installed one stays.
type Program struct {
	URL    string `json:"url"` // s3://BUCKET/KEY, https://... or file:/PATH
	SHA256 string `json:"sha256"`
}

// Node is one node that is wanted.
type Node struct {
	Address string `json:"address"`           // where the others reach it: IP address, or with a port
	Zone    string `json:"zone,omitempty"`    // replicas of a group go to different zones
	Leaving bool   `json:"leaving,omitempty"` // it hands its groups over, and is no member then
}

// nodePort is the port between nodes where an address has none.
const nodePort = "5437"

// ParseWanted reads cluster.json. Fields that it does not know are for others.
func ParseWanted(text []byte) (w Wanted, err error) {
	if text, err = textfile.Decode(text); err == nil {
		err = json.Unmarshal(text, &w)
	}
	if err != nil {
		return w, fmt.Errorf("cluster.json: %w", err)
	}
	problems := []error{w.Program.validate(), w.Serve.validate()}
	if len(w.Nodes) == 0 {
		problems = append(problems, errors.New("it names no nodes"))
	}
	if w.Edges != "" && w.Secret == "" {
		problems = append(problems, errors.New("edges: there is no secret with a CA that could sign their certificate"))
	}
	for _, id := range slices.Sorted(maps.Keys(w.Nodes)) {
		problems = append(problems, membership.ValidID(id), w.Nodes[id].validate(id))
	}
	if err := errors.Join(problems...); err != nil {
		return w, fmt.Errorf("cluster.json: %w", err)
	}
	return w, nil
}

func (p Program) validate() error {
	if p.URL != "" && !regexp.MustCompile(`^[0-9a-f]{64}$`).MatchString(p.SHA256) {
		return errors.New("program: sha256 is not 64 hexadecimal digits")
	}
	return nil
}

func (n Node) validate(id string) error {
	if _, err := netip.ParseAddr(n.Address); err == nil {
		return nil
	}
	if _, err := netip.ParseAddrPort(n.Address); err != nil {
		return fmt.Errorf("node %s: address %q is not an IP address", id, n.Address)
	}
	return nil
}

// Peer is how the cluster knows a node that Nodes has.
func (w Wanted) Peer(id string) membership.Peer {
	address := w.Nodes[id].Address
	if _, err := netip.ParseAddr(address); err == nil {
		address = net.JoinHostPort(address, nodePort)
	}
	return membership.Peer{ID: id, Address: address}
}

// peers lists all nodes as `ursula serve --peers` wants it.
func (w Wanted) peers() string {
	var all []string
	for _, id := range slices.Sorted(maps.Keys(w.Nodes)) {
		all = append(all, w.Peer(id).String())
	}
	return strings.Join(all, ",")
}

// Settings are those of `ursula serve`, by key, as text.
type Settings map[string]string

// UnmarshalJSON implements json.Unmarshaler. Numbers and booleans are taken as they are
// written.
func (s *Settings) UnmarshalJSON(text []byte) error {
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(text, &raw); err != nil {
		return err
	}
	*s = make(Settings)
	for key, value := range raw {
		var read any
		if err := json.Unmarshal(value, &read); err != nil {
			return err
		}
		switch v := read.(type) {
		case string:
			(*s)[key] = v
		case bool, float64:
			(*s)[key] = string(value)
		default:
			return fmt.Errorf("serve: %s is neither text, nor a number, nor true or false", key)
		}
	}
	return nil
}

// validate refuses what the agent of each machine decides.
func (s Settings) validate() error {
	for _, key := range []string{"admin-listen", "data", "node-id", "peers"} {
		if _, given := s[key]; given {
			return fmt.Errorf("serve: %s is not the same on all machines: the agent sets it", key)
		}
	}
	return nil
}

// Settings returns those of one node. own are the machine's, which go before the cluster's.
func (w Wanted) Settings(node string, own Settings) Settings {
	s := Settings{
		"listen": "0.0.0.0:4437", "admin-listen": "127.0.0.1:4438", "health-listen": "0.0.0.0:4440",
		"cluster-listen": w.Peer(node).Address,
	}
	if zone := w.Nodes[node].Zone; zone != "" {
		s["zone"] = zone
	}
	maps.Copy(s, w.Serve)
	maps.Copy(s, own)
	s["node-id"], s["peers"] = node, w.peers()
	return s
}

// sum tells settings apart. It leaves out the peers, which a member looks at only when it
// has lost its member list: a node that is added restarts no other.
func (s Settings) sum() string {
	hash := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if key != "peers" {
			fmt.Fprintf(hash, "%q %q\n", key, s[key])
		}
	}
	return hex.EncodeToString(hash.Sum(nil))
}
