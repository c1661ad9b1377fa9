package page

import "context"

const (
	// aheadBytes is how far a reader looks for what it will need next.
	aheadBytes = 16 << 20
	// aheadSpans is for how many spans it asks at a time.
	aheadSpans = 16
)

// lookAhead tells the object store which objects follow the one that is read now: only the
// plan knows. It does so again when about half of them have been read.
func (r *Reader) lookAhead(ctx context.Context, of Range) {
	if !r.Ahead || of.From < r.look {
		return
	}
	r.look = of.From + aheadBytes/2
	all := of.To
	of.Ahead, of.To = true, min(all, of.From+aheadBytes)
	plan, err := r.Planner.Plan(ctx, of)
	if err != nil {
		return // the next read will tell
	}
	defer plan.release()
	if len(plan.Spans) < 2 {
		return
	}
	told := plan.Spans[1:min(len(plan.Spans), 1+aheadSpans)]
	if last := told[len(told)-1]; len(told) > 1 && last.To == of.To && of.To < all {
		told = told[:len(told)-1] // the rest of it comes with the next look
	}
	for _, s := range told {
		if s.Cold != nil {
			plan.Objects.Ahead(ctx, *s.Cold, s.To-s.From)
		}
	}
	r.look = told[len(told)/2].From
}
