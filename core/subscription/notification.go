package subscription

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"syscall"

	"ursula/core/subscription/wake"
	"ursula/core/subscription/webhook"
)

// notification is the body of a webhook request (PROTOCOL.md 7.1).
type notification struct {
	SubscriptionID string       `json:"subscription_id"`
	WakeID         string       `json:"wake_id"`
	Generation     uint64       `json:"generation"`
	Streams        []StreamView `json:"streams"`
	CallbackURL    string       `json:"callback_url"`
	CallbackToken  string       `json:"callback_token"`
}

const (
	streamsRoom = wake.MaxWebhookBody - 4<<10 // leaves room for the ids, callback URL and token
	mostShown   = streamsRoom / 128           // no stream's entry is shorter than that
)

// stagePage stages the range of a webhook's request, and returns its streams.
func stagePage(d *draft, views []wake.View) []wake.View {
	page, shown := d.Head.Fill(views, d.store.options.now(), streamsRoom, func(view wake.View) int {
		text, _ := encode(present([]wake.View{view})) // request reports an error
		return len(text)
	})
	if page != d.Head.Page {
		d.Head.Page, d.Changed = page, true
	}
	return shown
}

// request sends a webhook's request.
func (dl deliverer) request(ctx context.Context, head wake.Subscription, views []wake.View) (sent, error) {
	token, err := dl.buckets.token(ctx, head)
	if err != nil {
		return sent{}, err
	}
	body, err := encode(notification{
		SubscriptionID: head.LocalID(), WakeID: head.WakeID, Generation: head.Generation,
		Streams:       present(views),
		CallbackURL:   dl.options.Rebase(head.Base, head.Bucket()) + "/subscriptions/" + url.PathEscape(head.LocalID()) + "/callback",
		CallbackToken: token,
	})
	if err != nil {
		return sent{}, wrap("encode notification", err)
	}
	signature, err := dl.buckets.keysOf(head).Signature(ctx, dl.options.Now(), body)
	if err != nil {
		return sent{}, err
	}
	reply, err := dl.options.Sender.Send(ctx, webhook.Request{URL: head.Config.WebhookURL, Signature: signature, Body: body})
	if err != nil {
		return sent{failure: classify(ctx, err)}, err
	}
	return sent{views: views, done: reply.Done}, nil
}

// encode is json.Marshal without the escapes for HTML, which could make paths six times as long.
func encode(value any) ([]byte, error) {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}

// classify returns what clients may know about the error of a request that was sent with ctx.
func classify(ctx context.Context, err error) wake.WebhookError {
	if answer, ok := errors.AsType[*webhook.StatusError](err); ok {
		return wake.WebhookError{Reason: wake.BadStatus, Status: answer.Status}
	}
	reason := wake.InvalidResponse
	switch {
	case ctx.Err() != nil:
		reason = wake.TimedOut
	case errors.Is(err, webhook.ErrUnresolved), errors.Is(err, webhook.ErrRejected):
		reason = wake.NoAddress
	case errors.Is(err, syscall.ECONNREFUSED):
		reason = wake.Refused
	case errors.Is(err, webhook.ErrUnreachable):
		reason = wake.ConnectionFailed
	case errors.Is(err, webhook.ErrHandshake):
		reason = wake.TLSFailed
	}
	return wake.WebhookError{Reason: reason}
}
