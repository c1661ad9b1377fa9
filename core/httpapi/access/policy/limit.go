package policy

// EachBucket is the bucket of a limit that has a separate budget for each bucket.
const EachBucket = anyBucket

// BucketOf returns the bucket in which a limit holds for a principal, who may be nil: a name, EachBucket,
// or "" for all buckets together. A variable without a value stays as it is, and is no bucket's name.
func (l *Limit) BucketOf(who *Principal) string {
	if who == nil {
		return l.Bucket
	}
	if p, ok := (place{name: l.Bucket}).resolve(who); ok {
		return p.name
	}
	return l.Bucket
}

// AllLimits returns the limits of all principals, in the order of the file.
func (r *Rules) AllLimits() []*Limit {
	all := make([]*Limit, len(r.limits))
	for i := range r.limits {
		all[i] = &r.limits[i]
	}
	return all
}
