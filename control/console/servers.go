package console

import (
	"net/http"
	"slices"
	"strings"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
)

// servers serves the cluster's status page.
func (c *Console) servers(w http.ResponseWriter, r *http.Request) {
	if refused, cause := c.mayAdminister(r); refused != 0 {
		c.refuseServers(w, r, refused, cause)
		return
	}
	s, known := c.Status()
	if !known {
		c.renderNotice(w, r, http.StatusOK, "Nothing is known yet", h.P(plain("The server is starting, or it is an edge to which no node answers.")))
		return
	}
	c.render(w, r, http.StatusOK, "Servers", h.Div(h.Class("heading"), h.H1(plain("Servers"))),
		g.El("live-region", h.ID("live"), c.health(s), warnings(s), totals(s), nodes(s), c.appends(r.Context(), s), groups(s),
			remarks("Not split", s.Dominated()), remarks("In progress", s.Moves)))
}

// mayAdminister returns the status and the cause of a refusal, or 0.
func (c *Console) mayAdminister(r *http.Request) (int, error) {
	grant, err := c.Access.Allow(r, access.Administer, r.URL.Path)
	if err != nil {
		return problem.Access(problem.Otherwise(http.StatusForbidden, "not-allowed")).Match(err).Status, err
	}
	grant.End()
	if c.Public && !grant.Private {
		return http.StatusForbidden, access.ErrDenied
	}
	return 0, nil
}

func (c *Console) refuseServers(w http.ResponseWriter, r *http.Request, status int, cause error) {
	switch {
	case status == http.StatusUnauthorized && signedIn(r):
		c.refuseToken(w, r, status, cause.Error())
	case status == http.StatusUnauthorized:
		c.refuseToken(w, r, status, "")
	case status == http.StatusForbidden:
		c.renderNotice(w, r, status, "You may not see the servers",
			h.P(plain("A rule of the policy file with may = [\"administer\"] permits it. The console at the admin port may show them, too.")),
			h.P(plain("The first such rule closes the admin port: ursula ctl then needs the admin secret, and a collector of metrics must be in --trusted-scrapers.")))
	default:
		c.renderNotice(w, r, status, http.StatusText(status), h.P(plain(cause.Error())))
	}
}

func (c *Console) health(s placement.Status) g.Node {
	problems := admin.Problems(admin.Status{Status: s})
	if c.EdgeHealth != nil {
		for _, p := range admin.HealthProblems(c.EdgeHealth()) {
			problems = append(problems, "this edge: "+p)
		}
	}
	if len(problems) == 0 {
		return h.P(h.Class("health good"), plain("Healthy"))
	}
	return g.Map(problems, func(why string) g.Node { return h.P(h.Class("health bad"), plain("Not healthy: "+why)) })
}

func warnings(s placement.Status) g.Node {
	return g.Map(admin.Warnings(admin.Status{Status: s}), func(why string) g.Node { return h.P(h.Class("health bad"), plain("Warning: "+why)) })
}

// totals shows statistics of the whole cluster.
func totals(s placement.Status) g.Node {
	var bytes, streams int64
	var appends, dollars float64
	for _, group := range s.Groups {
		bytes, streams, appends = bytes+group.Bytes, streams+group.Streams, appends+group.Appends
	}
	for _, m := range s.Members {
		dollars += m.Bill.Dollars
	}
	figure := func(name, value string) g.Node { return h.Div(h.Dt(plain(name)), h.Dd(plain(value))) }
	lag, checkpointed := s.StoreLag()
	certified, certificate := s.FirstCertificate()
	return h.Dl(h.Class("figures"),
		figure("Streams", number(streams)), figure("Bytes", size(bytes)), figure("Appends in the last hour", rate(appends)),
		g.If(usesS3(s), figure("S3 requests", dollarsOf(dollars))),
		g.If(checkpointed, figure("Oldest change not in the object store", duration(int64(lag.Seconds())))),
		g.If(certified != "", figure("First certificate expires", certificate.Expires.UTC().Format(time.DateOnly))))
}

// usesS3 reports whether any member has sent a request to S3.
func usesS3(s placement.Status) bool {
	return slices.ContainsFunc(s.Members, func(m placement.MemberStatus) bool { return m.Bill != placement.Bill{} })
}

func nodes(s placement.Status) g.Node {
	columns, billed := []string{"Node", "State", "Leads", "Lag", "Disk"}, usesS3(s)
	if billed {
		columns = append(columns, "S3")
	}
	return section("Nodes", columns, g.Map(s.Members, func(m placement.MemberStatus) g.Node {
		state, lag, cost := plain(string(m.State)), number(int64(m.Lag)), dollarsOf(m.Bill.Dollars)
		if !m.Reachable { // it has sent no report, so its figures are unknown
			state = g.Group{h.Strong(h.Class("bad"), plain("unreachable")), g.If(m.State != membership.Active, badge(string(m.State)))}
			lag, cost = "–", "–"
		}
		return h.Tr(
			h.Th(h.Scope("row"), plain(m.ID), h.Span(h.Class("muted address"), plain(strings.TrimSpace(m.Address+" "+m.Zone)))),
			h.Td(state, g.Map(m.Health.Notes(), badge)),
			h.Td(plain(number(int64(m.Leads)))), h.Td(plain(lag)),
			h.Td(disk(m.Volume)), g.If(billed, h.Td(plain(cost))),
		)
	}))
}

// disk shows a node's free space.
func disk(v placement.Volume) g.Node {
	if v.Size == 0 {
		return plain("–")
	}
	return h.Span(h.Title("of "+size(v.Size)), plain(size(v.Free)+" free"))
}

// maxGroups is how many groups are listed: leaderless ones first, then the largest.
const maxGroups = 50

func groups(s placement.Status) g.Node {
	sorted := slices.Clone(s.Groups)
	slices.SortStableFunc(sorted, func(a, b placement.GroupStatus) int {
		switch {
		case (a.Leader == "") != (b.Leader == ""):
			return strings.Compare(a.Leader, b.Leader)
		case a.Bytes != b.Bytes:
			return int(min(1, max(-1, b.Bytes-a.Bytes)))
		}
		return int(a.ID) - int(b.ID)
	})
	title := "Groups"
	if len(sorted) > maxGroups {
		title, sorted = "Groups: the 50 largest of "+number(int64(len(sorted))), sorted[:maxGroups]
	}
	return section(title, []string{"Group", "Leader", "Voters", "Lag", "Streams", "Size", "Appends"}, g.Map(sorted, func(p placement.GroupStatus) g.Node {
		leader := plain(p.Leader)
		if p.Leader == "" {
			leader = badge("none")
		}
		return h.Tr(
			h.Th(h.Scope("row"), plain(number(int64(p.ID)))), h.Td(leader), h.Td(plain(strings.Join(p.Voters, ", "))),
			h.Td(plain(number(int64(p.Lag)))), h.Td(plain(number(p.Streams))), h.Td(plain(size(p.Bytes))), h.Td(plain(rate(p.Appends))),
		)
	}))
}

// remarks is a list with a heading, or nothing if there are no lines.
func remarks(title string, lines []string) g.Node {
	if len(lines) == 0 {
		return nil
	}
	return h.Section(h.H2(plain(title)), h.Ul(g.Map(lines, func(line string) g.Node { return h.Li(plain(line)) })))
}

// section is a table with a heading.
func section(title string, columns []string, rows g.Node) g.Node {
	return h.Section(h.H2(plain(title)), h.Div(h.Class("scroll"), h.TabIndex("0"), h.Role("region"), h.Aria("label", title), h.Table(
		h.THead(h.Tr(g.Map(columns, func(name string) g.Node { return h.Th(h.Scope("col"), plain(name)) }))),
		h.TBody(rows),
	)))
}
