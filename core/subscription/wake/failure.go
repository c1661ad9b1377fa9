package wake

import (
	"fmt"
	"time"
)

// Failure says why a subscription cannot do its work. The values are part of the API and of the
// record format.
type Failure string

// The failures.
const (
	WebhookFailed         Failure = "webhook_failed"
	WakeStreamMissing     Failure = "wake_stream_missing"
	WakeStreamClosed      Failure = "wake_stream_closed"
	WakeStreamNotJSON     Failure = "wake_stream_not_json"
	WakeStreamFull        Failure = "wake_stream_full"
	WakeStreamUnavailable Failure = "wake_stream_unavailable"
	StreamLimit           Failure = "stream_limit"
	// Unavailable means that the driver could not read or commit. It is never stored.
	Unavailable Failure = "unavailable"
)

// Message explains a failure. It has no details of the error, which could describe a network that
// the client cannot see.
func (f Failure) Message() string {
	switch f {
	case WebhookFailed:
		return "the last webhook request failed; it is retried"
	case WakeStreamMissing:
		return "the wake stream does not exist; create it"
	case WakeStreamClosed:
		return "the wake stream is closed; delete it and create it again"
	case WakeStreamNotJSON:
		return "the content type of the wake stream is not application/json; delete it and create it again"
	case WakeStreamFull:
		return "the wake stream or its bucket is full; the wake event is retried"
	case WakeStreamUnavailable:
		return "the last wake event could not be written; it is retried"
	case StreamLimit:
		return "the subscription has as many streams as it may, and others wait; close and acknowledge some, or delete them"
	}
	return "the server cannot read or update the subscription or its streams; it keeps trying"
}

// Failure returns why the subscription cannot do its work, or "" if it can.
func (s Subscription) Failure() Failure {
	switch {
	case s.Config.Type == Webhook && (s.Failing() || s.LastError.Reason != ""):
		return WebhookFailed
	case s.Failing() && s.Cause != "":
		return s.Cause
	case s.Failing():
		return WakeStreamUnavailable
	case s.Overflow:
		return StreamLimit
	}
	return ""
}

// DeliveryTimeout limits one webhook request or wake event. It is the same for longer leases,
// because a request holds a slot.
const DeliveryTimeout = 30 * time.Second

// WebhookError is the last error of a webhook. It has no text, which could contain the URL or
// describe the server's network.
type WebhookError struct {
	Reason Reason `json:"reason,omitempty"`
	Status int    `json:"http_status,omitempty"` // HTTP status if Reason is BadStatus
}

// Reason is the class of a WebhookError. The values are part of the API and of the record format.
type Reason string

// The reasons.
const (
	BadStatus    Reason = "http_status"
	TimedOut     Reason = "timeout"
	LeaseExpired Reason = "lease_expired"
	// NoAddress also covers a private address, or clients could find out which internal names
	// exist.
	NoAddress        Reason = "no_address"
	Refused          Reason = "connection_refused"
	ConnectionFailed Reason = "connection_failed"
	TLSFailed        Reason = "tls_failed"
	InvalidResponse  Reason = "invalid_response"
	NotSent          Reason = "not_sent"
)

// Message names the cause and the remedy. leaseTTL is the subscription's, in milliseconds.
func (e WebhookError) Message(leaseTTL int64) string {
	const useCallback = "answer at once, and report slow work through callback_url"
	lease := time.Duration(leaseTTL) * time.Millisecond
	switch e.Reason {
	case BadStatus:
		return fmt.Sprintf("the receiver answered with status %d; %s", e.Status, remedyFor(e.Status))
	case TimedOut:
		if lease < DeliveryTimeout {
			return fmt.Sprintf("the receiver did not answer within the lease of %v, and was cut off; %s, or subscribe with a longer lease_ttl_ms", lease, useCallback)
		}
		return fmt.Sprintf("the receiver did not answer within %v, and was cut off; %s", DeliveryTimeout, useCallback)
	case LeaseExpired:
		return fmt.Sprintf(`the lease of %v expired after the receiver had accepted the wake; answer {"done":true}, or call callback_url before each expiry, and with done at the end`, lease)
	case NoAddress:
		return "the receiver's host has no address that the server may connect to; check its DNS record, which must have only public addresses; " +
			"localhost needs --allow-loopback-webhooks"
	case Refused:
		return "the receiver refused the connection; check that it runs, and the port in the URL"
	case ConnectionFailed:
		return "the server could not connect to the receiver; check its address and firewall"
	case TLSFailed:
		return "the TLS handshake with the receiver failed; check its certificate, and that its port serves https"
	case InvalidResponse:
		return "the receiver closed the connection without a complete and valid HTTP response; check its log"
	case NotSent:
		return "the server could not prepare the webhook request; check the server's health and log"
	}
	return WebhookFailed.Message() // another release has recorded the failure
}

func remedyFor(status int) string {
	switch {
	case status == 413: // Content Too Large
		return fmt.Sprintf("let it accept bodies of %d KiB", MaxWebhookBody>>10)
	case status/100 == 3:
		return "redirects are not followed, so subscribe with the final URL"
	}
	return "it must answer with 2xx"
}
