package bench

import (
	"bytes"
	"net"
	"time"

	"ursula/infra/timerslack"
)

// Relay forwards the connections of ln to an address, and delays each direction by half of
// roundTrip. A new connection first waits for one round trip, like TCP's handshake. Relay stands in
// for netem, which needs root and which many kernels lack. It returns when ln is closed.
func Relay(ln net.Listener, to string, roundTrip time.Duration) error {
	for {
		caller, err := ln.Accept()
		if err != nil {
			return err
		}
		time.AfterFunc(roundTrip, func() {
			callee, err := net.Dial("tcp", to)
			if err != nil {
				_ = caller.Close()
				return
			}
			go copyLate(callee, caller, roundTrip/2)
			copyLate(caller, callee, roundTrip/2)
		})
	}
}

// copyLate reads ahead, so that the delay does not limit throughput. It closes to, which ends the
// other direction.
func copyLate(to, from net.Conn, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, 256)
	go func() {
		defer close(pieces)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			pieces <- piece{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	defer func() {
		_ = to.Close()
		for range pieces {
		}
	}()
	timer, err := timerslack.NewTimer()
	if err != nil {
		return
	}
	defer timer.Close()
	for p := range pieces {
		if timer.SleepUntil(p.due) != nil {
			return
		}
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}
