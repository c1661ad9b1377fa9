package policy

// Rules are the content of a policy file. They do not change.
type Rules struct {
	public []grant
	allow  []allowance
	limits []Limit

	administered bool
	warnings     []string
}

// allowance is an Allow that has been checked.
type allowance struct {
	who           Who
	streams       []grant
	subscriptions []string
	administer    bool
}

// Default returns the rules without a policy file: each principal may do everything with
// streams, buckets and subscriptions.
func Default() *Rules {
	all := []grant{{place{anyBucket, true}, read | appends | create | remove | manage}}
	return &Rules{allow: []allowance{{who: Who{Subject: Everyone}, streams: all, subscriptions: []string{"*"}}}}
}

// Administered reports whether a rule says who may use the admin port. Without one, who
// reaches the port may use it.
func (r *Rules) Administered() bool { return r.administered }

// Grants returns what a principal may do. A nil principal is a client without a credential.
func (r *Rules) Grants(who *Principal) *Grants {
	g := &Grants{}
	if who != nil && who.Only != nil {
		g.streams, g.single = who.Only.grants(), true
		return g
	}
	g.streams = append(g.streams, r.public...)
	for i := range r.allow {
		if rule := &r.allow[i]; who != nil && rule.who.fits(who) {
			g.add(rule, who)
		}
	}
	return g
}

func (g *Grants) add(rule *allowance, who *Principal) {
	for _, granted := range rule.streams {
		if p, ok := granted.resolve(who); ok {
			g.streams = append(g.streams, grant{p, granted.may})
		}
	}
	for _, pattern := range rule.subscriptions {
		if ids, ok := resolveIDPattern(pattern, who); ok {
			g.subscriptions = append(g.subscriptions, ids)
		}
	}
	g.administer = g.administer || rule.administer
}

// Limits returns the limits that a principal must keep. A nil principal is a client without a
// credential.
func (r *Rules) Limits(who *Principal) (limits []*Limit) {
	for i := range r.limits {
		l := &r.limits[i]
		if who == nil && l.Public || who != nil && !l.Public && l.fits(who) {
			limits = append(limits, l)
		}
	}
	return limits
}
