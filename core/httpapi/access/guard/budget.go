package guard

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/access/policy"
)

// account is the key under which usage is counted against a [[limit]] rule of the policy file. It
// consists of the rule, the client and the bucket. The usage itself is in the account's budget.
//
// A client is identified by its subject and not by its token, so all tokens of one subject share an
// account.
type account struct {
	rule   *limitRule
	holder policy.PrincipalKey // zero for a shared limit
	bucket string              // "" for all buckets together

	// ungranted selects a separate budget of a bucket's shared limit, for clients without any
	// permission in the bucket. They can still request its jwks.json or public streams, or try to
	// follow a list.
	ungranted bool
}

// budget tracks how much of a limit one account is using. The mutex of its budgetShard protects its
// fields.
type budget struct {
	shard    *budgetShard
	limit    *policy.Limit // the limit that is being enforced; setLimit configures b.rate from it
	rate     *rate.Limiter // nil if the request rate is unlimited
	open     int           // requests that have not ended
	followed int           // streams that those requests follow
}

// setLimit applies a new limit to the budget, and keeps its current usage.
func (b *budget) setLimit(l *policy.Limit, now time.Time) {
	if b.limit == l {
		return
	}
	b.limit = l
	burst := cmp.Or(l.Burst, int(math.Ceil(min(l.Rate, math.MaxInt32))))
	switch {
	case l.Rate == 0:
		b.rate = nil
	case b.rate == nil:
		b.rate = rate.NewLimiter(rate.Limit(l.Rate), burst)
	default:
		b.rate.SetLimitAt(now, rate.Limit(l.Rate))
		b.rate.SetBurstAt(now, burst)
	}
}

// spent returns how much of the rate limiter's burst the account has used up, from 0 (none) to 1
// (all).
func (b *budget) spent(now time.Time) float64 {
	if b.rate == nil {
		return 0
	}
	return 1 - b.rate.TokensAt(now)/float64(b.rate.Burst())
}

// charge records what one request uses of one budget. When the request ends, release subtracts it
// from the budget's open requests and followed streams. If the request is refused, charges.refund
// also gives back its rate limiter token.
type charge struct {
	budget   *budget
	reserved *rate.Reservation // nil without a rate
	followed int
	rateOnly bool // the request does not count as open
}

func (e charge) release() {
	if e.rateOnly {
		return
	}
	e.budget.shard.Lock()
	defer e.budget.shard.Unlock()
	e.budget.open--
	e.budget.followed -= e.followed
}

// follow sets the number of streams that the request follows, and returns 0. The budget limits the
// total for all of its requests. If the new number would take that total over the limit, follow
// changes nothing and returns the limit.
func (e *charge) follow(streams int) (exceeded int) {
	b := e.budget
	b.shard.Lock()
	defer b.shard.Unlock()
	more := streams - e.followed
	if limit := b.limit.Followed; more > 0 && limit > 0 && b.followed+more > limit {
		return limit
	}
	b.followed, e.followed = b.followed+more, streams
	return 0
}

// charges holds all charges of one request: one for each limit that applies to the request.
type charges []charge

func (all charges) release() {
	for _, e := range all {
		e.release()
	}
}

// follow implements access.Grant.Follow.
func (all charges) follow(streams int) error {
	for i := range all {
		if limit := all[i].follow(streams); limit > 0 {
			for j := range i {
				all[j].follow(all[i].followed)
			}
			return fmt.Errorf("%w: followed-streams allows %d at a time, and this request has %d",
				&access.Throttled{After: retryConcurrent}, limit, streams)
		}
	}
	return nil
}

const (
	// maxBudgets bounds the number of idle budgets: those without a request in progress. Budgets in
	// use are never evicted; the server's limits on connections and live reads bound their number.
	maxBudgets = 100_000

	// evictionSample is the maximum number of idle budgets that budgetShard.evict examines to
	// choose one to delete.
	evictionSample = 16

	// retryConcurrent is the Retry-After for a request that exceeded a concurrency limit.
	retryConcurrent = time.Second
)

// budgets records how much of its limits each client is using, in one budget per account. It
// survives Guard.Reset, so reloading the rules does not erase that usage.
type budgets struct {
	seed   maphash.Seed
	shards [shards]budgetShard
}

type budgetShard struct {
	sync.Mutex
	of map[account]*budget
}

func newBudgets() *budgets {
	all := &budgets{seed: maphash.MakeSeed()}
	for i := range all.shards {
		all.shards[i].of = make(map[account]*budget)
	}
	return all
}

// acquire charges a request to each of the client's accounts. name is the requested resource, and
// begins with its bucket. Accounts whose limit applies to a different bucket are skipped. With
// rateOnly, so are concurrency limits.
//
// If any of the limits is reached, acquire charges nothing and returns an *access.Throttled.
// Otherwise it returns the charges, which the caller must release when the request has ended.
func (all *budgets) acquire(who *client, name string, rateOnly bool, clock func() time.Time) (charges, error) {
	if len(who.accounts) == 0 {
		return nil, nil
	}
	now := clock()
	bucket, _, _ := strings.Cut(name, "/")
	var acquired charges
	for _, a := range who.accounts {
		if a.bucket == policy.EachBucket && bucket != "" {
			a.bucket = bucket
		}
		if a.bucket != "" && a.bucket != bucket {
			continue
		}
		a.ungranted = a.bucket != "" && a.rule.limit.Load().Shared && !who.grants.InBucket(bucket)
		e, err := all.shards[maphash.Comparable(all.seed, a)%shards].acquire(a, rateOnly, now)
		if err != nil {
			acquired.refund(now)
			return nil, err
		}
		acquired = append(acquired, e)
	}
	return acquired, nil
}

// refund undoes the charges. Call it when a request has been charged to some budgets, and is
// then refused because a further budget is exhausted.
func (all charges) refund(now time.Time) {
	for _, e := range all {
		if e.reserved != nil {
			e.reserved.CancelAt(now)
		}
		e.release()
	}
}

// acquire charges a request to the account's budget. If the budget's limit on concurrency or rate
// is reached, it charges nothing, and returns an *access.Throttled that names the policy's key.
func (s *budgetShard) acquire(a account, rateOnly bool, now time.Time) (charge, error) {
	s.Lock()
	defer s.Unlock()
	b := s.of[a]
	if b == nil {
		for len(s.of) >= maxBudgets/shards && s.evict(now) {
		}
		b = &budget{shard: s}
		// Without a copy, the map would keep the whole stream name alive.
		a.bucket = strings.Clone(a.bucket)
		s.of[a] = b
	}
	b.setLimit(a.rule.limit.Load(), now)
	if limit := b.limit.Concurrent; !rateOnly && limit > 0 && b.open >= limit {
		return charge{}, fmt.Errorf("%w: the policy's concurrent allows %d at a time",
			&access.Throttled{After: retryConcurrent}, limit)
	}
	e := charge{budget: b, rateOnly: rateOnly}
	if b.rate != nil {
		e.reserved = b.rate.ReserveN(now, 1)
		if wait := e.reserved.DelayFrom(now); wait > 0 {
			e.reserved.CancelAt(now)
			return charge{}, fmt.Errorf("%w: the policy's requests-per-second allows %v",
				&access.Throttled{After: wait}, b.limit.Rate)
		}
	}
	if !rateOnly {
		b.open++
	}
	return e, nil
}

// evict deletes one budget to make room for a new one, and reports whether it did. It chooses from
// a sample of the budgets that have no request in progress.
//
// A client whose budget is deleted starts again with a full burst of requests. To keep that gain
// small, evict chooses the budget that has used the least of its burst.
func (s *budgetShard) evict(now time.Time) bool {
	var victim account
	least, seen := math.Inf(1), 0
	for a, b := range s.of {
		if b.open > 0 {
			continue
		}
		if spent := b.spent(now); spent < least {
			victim, least = a, spent
		}
		seen++
		if seen == evictionSample || least <= 0 {
			break
		}
	}
	delete(s.of, victim)
	return victim.rule != nil
}

// retain brings the budgets in line with the rules of a reloaded policy file. If a budget's rule is
// still in the file, the budget gets that rule's new limits. Otherwise the budget is deleted.
func (all *budgets) retain(rules limitRules, now time.Time) {
	for i := range all.shards {
		s := &all.shards[i]
		s.Lock()
		for a, b := range s.of {
			if l := a.rule.limit.Load(); rules[l] == a.rule {
				b.setLimit(l, now)
			} else {
				delete(s.of, a)
			}
		}
		s.Unlock()
	}
}

// limitRule gives a [[limit]] rule an identity that survives reloads of the policy file, so that
// clients' usage under the rule is not reset. Rules have no names. So a rule in the new file counts
// as the same rule if it applies to the same clients and bucket, which the selector field encodes.
type limitRule struct {
	selector string
	position int                          // index in the newest policy file; only Reset uses it
	limit    atomic.Pointer[policy.Limit] // the rule's values in the newest policy file
}

// limitRules maps each [[limit]] rule of the current policy file to the limitRule under which its
// usage is recorded. A reload parses the file again, and so creates a new *policy.Limit for every
// rule. If the rule was also in the old file, that new pointer maps to the old limitRule, which
// preserves the recorded usage.
type limitRules map[*policy.Limit]*limitRule

func selectorOf(l *policy.Limit) string {
	return fmt.Sprintf("%#v %t %t %q", l.Who, l.Public, l.Shared, l.Bucket)
}

// inherit builds the limitRules for a reloaded policy file. Clients' usage is recorded per
// limitRule, so inherit reuses old limitRules to preserve that usage.
//
// A rule in the new file gets the limitRule of an old rule that applies to the same clients and
// bucket. If there are several such old rules, inherit chooses in this order:
//  1. One with the same values (sameNumbers).
//  2. One that limits the same quantities, such as rate or concurrency (sameKind).
//  3. Any of them.
func (old limitRules) inherit(limits []*policy.Limit) limitRules {
	free := make(map[string][]*limitRule)
	for _, rule := range slices.SortedFunc(maps.Values(old), func(a, b *limitRule) int { return cmp.Compare(a.position, b.position) }) {
		free[rule.selector] = append(free[rule.selector], rule)
	}
	next := make(limitRules, len(limits))
	for _, alike := range []func(a, b *policy.Limit) bool{sameNumbers, sameKind, func(_, _ *policy.Limit) bool { return true }} {
		for _, l := range limits {
			if next[l] != nil {
				continue
			}
			selector := selectorOf(l)
			if i := slices.IndexFunc(free[selector], func(r *limitRule) bool { return alike(r.limit.Load(), l) }); i >= 0 {
				next[l] = free[selector][i]
				free[selector] = slices.Delete(free[selector], i, i+1)
			}
		}
	}
	for i, l := range limits {
		if next[l] == nil {
			next[l] = &limitRule{selector: selectorOf(l)}
		}
		next[l].position = i
		next[l].limit.Store(l)
	}
	return next
}

func sameNumbers(a, b *policy.Limit) bool {
	return a.Rate == b.Rate && a.Burst == b.Burst && a.Concurrent == b.Concurrent && a.Followed == b.Followed
}

// sameKind reports whether two rules limit the same quantities: rate, concurrency and followed
// streams.
func sameKind(a, b *policy.Limit) bool {
	return (a.Rate > 0) == (b.Rate > 0) && (a.Concurrent > 0) == (b.Concurrent > 0) && (a.Followed > 0) == (b.Followed > 0)
}

// accounts returns one account for each [[limit]] rule that applies to a principal. Pass nil for a
// client without a credential.
func (s *state) accounts(p *policy.Principal) (accounts []account) {
	for _, l := range s.rules.Limits(p) {
		a := account{rule: s.limits[l], bucket: l.BucketOf(p)}
		if !l.Shared {
			a.holder = p.Key()
		}
		accounts = append(accounts, a)
	}
	return accounts
}

// Rate limit for logging refusals, so that clients cannot flood the log.
const (
	logsPerSecond = 10
	logBurst      = 100
)

// refusals counts refused requests, and logs them for audits.
type refusals struct {
	log     *slog.Logger
	allowed *rate.Limiter
	total   atomic.Int64
	skipped atomic.Int64 // refusals not logged since the last log line
}

func newRefusals(log *slog.Logger) refusals {
	return refusals{log: log, allowed: rate.NewLimiter(logsPerSecond, logBurst)}
}

// maxLoggedName limits the bytes of a client-chosen name in a log line.
const maxLoggedName = 200

// record counts a refused request and returns err unchanged. It also logs the refusal, unless too
// many have been logged recently (see logsPerSecond).
func (r *refusals) record(subject string, op access.Operation, name string, err error) error {
	r.total.Add(1)
	if !r.allowed.Allow() {
		r.skipped.Add(1)
		return err
	}
	r.log.Info("refused a request", "subject", subject, "operation", string(op), "name", name[:min(len(name), maxLoggedName)],
		"reason", err, "not_logged", r.skipped.Swap(0))
	return err
}
