package stream

import (
	"strconv"
	"strings"
)

// What clients ask for. Streams and appends have content type text/plain unless
// type= says otherwise.
var clientVerbs = map[string]func(*world, *args){
	// clock AT | +MILLISECONDS | -MILLISECONDS, each with s, m, h or d for a longer unit
	"clock": func(w *world, a *args) { w.now = clock(a, w.now) },
	// upgrade VERSION
	"upgrade": func(w *world, a *args) { w.applyAndReport(Command{Op: OpUpgrade, FeatureVersion: a.parse(a.word())}) },
	// create NAME [type= data= close confirm ttl= expires= producer=] [fork= id= at= ref= offset=
	// sub= inherits]
	"create": func(w *world, a *args) { w.applyAndReport(createCommand(a)) },
	// append NAME [type= data= close seq= producer=ID/EPOCH/SEQ limit=]
	"append": func(w *world, a *args) {
		c := appendCommand(a)
		c.ContentType = a.text("type", "text/plain")
		c.Close = a.flag("close")
		w.applyAndReport(c)
	},
	// close NAME [producer=]
	"close": func(w *world, a *args) {
		c := appendCommand(a)
		c.Close = true
		w.applyAndReport(c)
	},
	// publish NAME at= [id= records= data= type= match=]: the digest is the content
	"publish": func(w *world, a *args) {
		c := Command{Op: OpPublish, Name: a.stream(), ID: a.incarnation(), Data: []byte(a.text("data", "")), Replaces: a.text("match", "")}
		c.Snapshot = &Published{At: a.number("at", 0), Records: a.number("records", 0), ContentType: a.text("type", "text/x"), Digest: string(c.Data), Size: uint64(len(c.Data))}
		w.applyAndReport(c)
	},
	// trim NAME at= [id= records= all]
	"trim": func(w *world, a *args) {
		c := Command{Op: OpTrim, Name: a.stream(), ID: a.incarnation(), Position: a.number("at", 0), Automatic: a.flag("all")}
		if records := a.number("records", 0); records > 0 {
			c.Before = &records
		}
		w.applyAndReport(c)
	},
	// fold NAME [id=] [at= records= data=]: without at, it removes the fold
	"fold": func(w *world, a *args) {
		c := Command{Op: OpFold, Name: a.stream(), ID: a.incarnation(), Data: []byte(a.text("data", ""))}
		if at := a.number("at", 0); at > 0 {
			c.Fold = &Fold{At: at, Records: a.number("records", 0), Size: uint64(len(c.Data))}
		}
		w.applyAndReport(c)
	},
	"delete": func(w *world, a *args) { w.applyAndReport(Command{Op: OpDelete, Name: a.stream()}) },
	"touch":  func(w *world, a *args) { w.applyAndReport(Command{Op: OpTouch, Name: a.stream()}) },
	// expire NAME [grace=]
	"expire": func(w *world, a *args) {
		w.applyAndReport(Command{Op: OpExpire, Name: a.stream(), Grace: int64(a.number("grace", 0))})
	},
}

func clock(a *args, now int64) int64 {
	s := a.word()
	digits := strings.TrimRight(s, "smhd")
	n, err := strconv.ParseInt(digits, 10, 64)
	a.check(err)
	if unit := s[len(digits):]; unit != "" {
		n *= map[string]int64{"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}[unit]
	}
	if s[0] == '+' || s[0] == '-' {
		return now + n
	}
	return n
}

func createCommand(a *args) Command {
	return Command{
		Op:          OpCreate,
		Name:        a.stream(),
		ContentType: a.text("type", "text/plain"),
		Data:        []byte(a.text("data", "")),
		Close:       a.flag("close"),
		Confirm:     a.flag("confirm"),
		Expiry:      expiryOf(a),
		Fork:        forkOf(a),
		Producer:    producerOf(a),
	}
}

func expiryOf(a *args) Expiry {
	l := Forever()
	if ttl := a.text("ttl", ""); ttl != "" {
		l.TTL = int64(a.parse(ttl))
	}
	l.ExpiresAt = int64(a.number("expires", 0))
	return l
}

func appendCommand(a *args) Command {
	c := Command{
		Op:   OpAppend,
		Name: a.stream(),
		Data: []byte(a.text("data", "")),
		Seq:  a.text("seq", ""),
	}
	c.Limits.Producers = int(a.number("limit", 0))
	c.Producer = producerOf(a)
	return c
}

func producerOf(a *args) (p Producer) {
	if text := a.text("producer", ""); text != "" {
		id, numbers, _ := strings.Cut(text, "/")
		p.ID = id
		a.scan(numbers, "%d/%d", &p.Epoch, &p.Seq)
	}
	return p
}
