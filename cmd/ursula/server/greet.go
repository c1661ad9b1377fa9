package server

import (
	"fmt"
	"io"

	"ursula/cmd/ursula/config"
	"ursula/control/console"
)

// greet tells a person at a shell what runs here and what to try.
func (s *Server) greet(w io.Writer, address string) {
	consoleLine := ""
	if s.config.ConsoleAtAdmin() {
		consoleLine = "\n  console  http://" + s.config.AdminListen + console.Root
	}
	if s.edge != nil {
		fmt.Fprintf(w, "Ursula serves the streams of a cluster.\n\n  streams  http://%s/v1/stream/\n  admin    http://%s (/healthz /readyz /metrics)%s\n  nodes    %s\n\n",
			address, s.config.AdminListen, consoleLine, s.config.Nodes)
		return
	}
	durability := "no: a restart loses everything"
	if s.node.Durable() {
		durability = "yes: every append is on disk before it is acknowledged"
	}
	url := "http://" + address + "/v1/stream/"
	if s.secure != nil {
		url = "https://" + address + "/v1/stream/"
	}
	credential := ""
	if s.config.Access.Auth != config.AuthNone {
		credential = ` -H "Authorization: Bearer $TOKEN"`
	}
	fmt.Fprintf(w, `Ursula serves durable streams.

  streams  %s
  admin    http://%s (/healthz /readyz /metrics)%s
  data     %s
  engine   %s, %s on %s
  synced   %s

Try it:
  curl -X PUT %shello -H 'Content-Type: text/plain' -d 'Hello, stream!'%s
  curl -N '%shello?offset=-1&live=sse'%s

`, url, s.config.AdminListen, consoleLine, s.config.Data, s.config.Engine,
		count(s.node.Groups(), "group"), count(s.node.Shards(), "shard"), durability, url, credential, url, credential)
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
