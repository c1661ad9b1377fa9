package agentcmd

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"ursula/cmd/ursula/coldstore"
	"ursula/control/agent"
	"ursula/core/node/restore"
)

// coldStore is the store of cold objects. Its value says how the agent reaches S3, which
// applies where the node's settings say nothing.
type coldStore coldstore.S3

var _ agent.ColdStore = coldStore{}

func (c coldStore) describe(s agent.Settings) coldstore.Description {
	pathStyle, err := strconv.ParseBool(s["s3-path-style"])
	if err != nil {
		pathStyle = c.PathStyle
	}
	return coldstore.Description{URL: strings.TrimSuffix(s["cold"], "/"), S3: coldstore.S3{
		Endpoint: cmp.Or(s["s3-endpoint"], c.Endpoint), Region: cmp.Or(s["s3-region"], c.Region),
		KMSKey: cmp.Or(s["s3-kms-key"], c.KMSKey), PathStyle: pathStyle,
	}}
}

// Use implements agent.ColdStore.
func (c coldStore) Use(ctx context.Context, s agent.Settings) (agent.StoreUse, error) {
	d := c.describe(s)
	if !d.Shared() {
		return agent.StoreUnused, nil
	}
	store, err := coldstore.OpenForReading(ctx, d)
	if err != nil {
		return agent.StoreUnused, err
	}
	defer store.Close()
	switch claimed, data, err := restore.Use(ctx, store); {
	case data:
		return agent.StoreHasData, err
	case claimed:
		return agent.StoreClaimed, err
	default:
		return agent.StoreUnused, err
	}
}

// Retire implements agent.ColdStore.
func (c coldStore) Retire(ctx context.Context, s agent.Settings) (string, error) {
	return c.retire(ctx, s, func(string) error { return nil })
}

// retire calls beforeDelete with the URL of the complete copies.
func (c coldStore) retire(ctx context.Context, s agent.Settings, beforeDelete func(to string) error) (string, error) {
	d := c.describe(s)
	if !d.Shared() {
		return "", nil
	}
	store, err := coldstore.Open(ctx, d)
	if err != nil {
		return "", err
	}
	defer store.Close()
	prefix, err := restore.Retire(ctx, store, func(prefix string) error { return beforeDelete(d.URL + "/" + prefix) })
	if prefix == "" {
		return "", err
	}
	return d.URL + "/" + prefix, err
}
