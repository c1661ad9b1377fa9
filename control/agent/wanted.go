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

// Wanted is the content of cluster.json: the desired state of the cluster.
type Wanted struct {
	Version string          `json:"version"` // informational
	Program Program         `json:"program"`
	Nodes   map[string]Node `json:"nodes"`            // by node id
	Serve   Settings        `json:"serve"`            // settings of `ursula serve`
	Secret  string          `json:"secret,omitempty"` // name of the secret that holds the nodes' CA
	// Edges is the name of the secret for the edge servers' certificate (ca.Edges).
	Edges string `json:"edges,omitempty"`
}

// Program says where to download the ursula binary. If URL is empty, the agent keeps the binary
// that is installed.
type Program struct {
	URL    string `json:"url"` // s3://BUCKET/KEY, https://... or file:/PATH
	SHA256 string `json:"sha256"`
}

// Node is a node's entry in cluster.json.
type Node struct {
	// Address is the IP address, with an optional port, at which other nodes reach this one.
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"` // replicas of a group go to different zones
	// Leaving means that the node should hand over its groups and leave the cluster.
	Leaving bool `json:"leaving,omitempty"`
}

// nodePort is the default port for connections between nodes.
const nodePort = "5437"

// ParseWanted parses and validates cluster.json. It ignores unknown fields, which other tools may
// use.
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

// Peer returns the id and cluster address of a node in w.Nodes.
func (w Wanted) Peer(id string) membership.Peer {
	address := w.Nodes[id].Address
	if _, err := netip.ParseAddr(address); err == nil {
		address = net.JoinHostPort(address, nodePort)
	}
	return membership.Peer{ID: id, Address: address}
}

// staying returns the sorted ids of the nodes that should be members.
func (w Wanted) staying() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Nodes)), func(id string) bool { return w.Nodes[id].Leaving })
}

// peers formats all nodes as the value of `ursula serve --peers`.
func (w Wanted) peers() string {
	var all []string
	for _, id := range slices.Sorted(maps.Keys(w.Nodes)) {
		all = append(all, w.Peer(id).String())
	}
	return strings.Join(all, ",")
}

// Settings maps the keys of `ursula serve` settings to their values as text.
type Settings map[string]string

// UnmarshalJSON implements json.Unmarshaler. Numbers and booleans are kept as their JSON text.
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

// validate checks the settings in cluster.json, which all machines share. It returns an error for a
// setting that each agent must choose for its own machine, such as the node id.
func (s Settings) validate() error {
	for _, key := range []string{"admin-listen", "data", "node-id", "peers"} {
		if _, given := s[key]; given {
			return fmt.Errorf("serve: %s is not the same on all machines: the agent sets it", key)
		}
	}
	return nil
}

// Settings returns the `ursula serve` settings of one node. It starts with defaults, applies the
// settings in cluster.json, and then applies the settings of the node's own machine (own). Later
// values override earlier ones. "node-id" and "peers" cannot be overridden.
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

// sum returns a checksum of the settings. The agent restarts the node when the checksum changes.
//
// The checksum leaves out the "peers" setting, because adding a node would otherwise restart all
// others. An outdated value is safe, because a member reads "peers" only if it has lost its member
// list.
func (s Settings) sum() string {
	hash := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if key != "peers" {
			fmt.Fprintf(hash, "%q %q\n", key, s[key])
		}
	}
	return hex.EncodeToString(hash.Sum(nil))
}
