package config

import (
	"io"
	"log/slog"

	"ursula/core/base/redact"
	"ursula/core/httpapi"
)

// Logger returns a logger that writes to w. It removes queries and user information from all URLs.
func (l Log) Logger(w io.Writer) *slog.Logger {
	opts := &slog.HandlerOptions{Level: l.Level, ReplaceAttr: redactURLs(redact.NewTexts())}
	if l.Format == LogJSON {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

func redactURLs(texts redact.Texts) func([]string, slog.Attr) slog.Attr {
	return func(_ []string, a slog.Attr) slog.Attr {
		if kind := a.Value.Kind(); kind == slog.KindString || kind == slog.KindAny {
			if text := a.Value.String(); texts.Redact(text) != text {
				a.Value = slog.StringValue(texts.Redact(text))
			}
		}
		return a
	}
}

// Responses returns the options of the protocol that say how responses look, for nodes, edges and the Lambda alike.
func (c Config) Responses() httpapi.Options {
	return httpapi.Options{
		Private: c.Cache == CachePrivate, Uncached: c.Cache == CacheOff, Uncompressed: c.Compress == CompressOff,
		Origins: c.CORSOrigins(), Credentials: c.CORSCredentials, PublicURL: c.PublicURL,
	}
}
