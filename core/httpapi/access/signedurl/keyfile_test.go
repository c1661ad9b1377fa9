package signedurl

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"ursula/core/base/textfile/textfiletest"
)

const (
	longComment = "# Secrets of signed URLs, the newest first"
	plainSecret = "0123456789abcdefghijklmnopqrstuvwxyz"
)

func expectKeys(t *testing.T, name string, raw []byte, want ...string) {
	t.Helper()
	keys, err := ParseKeys(raw)
	if err != nil || !slices.EqualFunc(keys, want, func(got []byte, want string) bool { return string(got) == want }) {
		t.Errorf("%s: %q, %v; want %q", name, keys, err, want)
	}
}

func TestKeyFileInEveryEncoding(t *testing.T) {
	for name, raw := range textfiletest.Variants(longComment + ", café\n" + plainSecret + "\n") {
		expectKeys(t, name, raw, plainSecret)
		expectKeys(t, name+", concatenated", slices.Concat(raw, raw), plainSecret, plainSecret)
	}
	chinese := strings.Repeat("密钥", 20)
	expectKeys(t, "UTF-8 beyond ASCII", []byte("#"+chinese+"\n"+chinese+"\n"), chinese)
}

// The bytes of these files are not the secrets that an editor shows.
func TestMisleadingKeyFilesAreRefused(t *testing.T) {
	chinese := strings.Repeat("密钥", 20)
	refusals := map[string]string{
		longComment + "\r" + plainSecret + "\r":       "end in CR",
		plainSecret + "\n" + misreadBOM + longComment: "line 2 begins with",
		"\uFEFF" + strings.Repeat("\x80\xff", 16):     "before a binary secret",
	}
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		for _, text := range []string{plainSecret, plainSecret + "\n", "\uFEFF" + chinese + "\n", "\uFEFFé" + plainSecret} {
			refusals[string(textfiletest.UTF16(order, text))] = "UTF-16"
		}
		refusals[string(textfiletest.UTF16(order, "\uFEFF"+plainSecret))+"x"] = "damaged"
	}
	for raw, want := range refusals {
		if keys, err := ParseKeys([]byte(raw)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v; want an error with %q", raw, keys, err, want)
		}
	}
}

func TestInvisibleCharactersDoNotTurnACommentIntoAKey(t *testing.T) {
	for _, before := range []string{"\uFEFF\uFEFF", " \uFEFF ", "\u200B"} {
		expectKeys(t, before, []byte(plainSecret+"\n"+before+longComment+"\n"), plainSecret)
	}
}

func TestKeyFileOfMixedEncodingsIsRefused(t *testing.T) {
	plain := []byte(longComment + "\n" + plainSecret + "\n")
	for name, raw := range textfiletest.Variants(string(plain)) {
		for _, mixed := range [][]byte{slices.Concat(raw, plain), slices.Concat(plain, raw)} {
			if keys, err := ParseKeys(mixed); strings.HasPrefix(name, "UTF-16") && (err == nil || !strings.Contains(err.Error(), "UTF-16")) {
				t.Errorf("%s: %q, %v", name, keys, err)
			}
		}
	}
}

func TestSecretWithABOMSignsWithoutItAndIsAcceptedWithIt(t *testing.T) {
	expectKeys(t, "BOM", []byte("\uFEFF"+plainSecret+"\r\n"), plainSecret, "\uFEFF"+plainSecret)
}

func TestBinarySecretsKeepTheirBytes(t *testing.T) {
	readable := textfiletest.UTF16(binary.BigEndian, strings.Repeat("密钥", 20)+"\n")
	expectKeys(t, "readable as UTF-16", readable, string(bytes.TrimSpace(readable)))

	random := rand.NewChaCha8([32]byte{})
	for _, start := range []string{"\xff\xfe", "\xfe\xff", "a\x00", "\x00a", "\xff\xfe\x00\x00", "a\rb"} {
		for range 100 {
			secret := make([]byte, 32)
			random.Read(secret)
			secret = bytes.ReplaceAll(slices.Concat([]byte(start), secret, []byte("zz")), []byte("\n"), []byte("n"))
			for _, end := range []string{"", "\n", "\r\n"} {
				expectKeys(t, "binary", slices.Concat(secret, []byte(end)), string(secret))
			}
		}
	}
}
