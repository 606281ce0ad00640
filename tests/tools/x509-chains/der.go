// Builds certificates byte by byte, because crypto/x509 refuses to write the unusual ones.

package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha1"
	_ "crypto/sha512"
	"crypto/x509"
	"encoding/asn1"
	"net"
	"net/netip"
	"time"
)

type der = []byte

// now is the time of verification. The Rust test has the same.
var now = time.Unix(1_800_000_000, 0).UTC()

var null, yes = der{5, 0}, der{1, 1, 0xff}

func value(tag byte, contents ...der) der {
	encoded := must(asn1.Marshal(bytes.Join(contents, nil)))
	encoded[0] = tag
	return encoded
}

func sequence(fields ...der) der       { return value(0x30, fields...) }
func text(tag byte, s string) der      { return value(tag, der(s)) }
func integer(n int) der                { return must(asn1.Marshal(n)) }
func implicit(tag byte, inner der) der { return append(der{tag}, inner[1:]...) }
func oid(s string) der                 { return value(6, must(must(x509.ParseOID(s)).MarshalBinary())) }
func days(n int) der                   { return text(23, now.AddDate(0, 0, n).Format("060102150405Z")) }

func attribute(id string, content der) der { return value(0x31, sequence(oid(id), content)) }
func commonName(s string) der              { return attribute("2.5.4.3", text(12, s)) }
func organization(s string) der            { return attribute("2.5.4.10", text(12, s)) }

func email(s string) der     { return text(0x81, s) }
func dns(s string) der       { return text(0x82, s) }
func uri(s string) der       { return text(0x86, s) }
func ip(s string) der        { return value(0x87, netip.MustParseAddr(s).AsSlice()) }
func directory(name der) der { return value(0xa4, sequence(name)) }
func otherName(s string) der {
	return value(0xa0, oid("1.3.6.1.4.1.311.20.2.3"), value(0xa0, text(12, s)))
}

func network(s string) der {
	prefix := netip.MustParsePrefix(s)
	return value(0x87, prefix.Addr().AsSlice(), net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen()))
}

func optional(id string, content der) der { return sequence(oid(id), value(4, content)) }
func critical(id string, content der) der { return sequence(oid(id), yes, value(4, content)) }

func each(items []der, wrap func(der) der) der {
	var all der
	for _, item := range items {
		all = append(all, wrap(item)...)
	}
	return all
}

// subtrees returns the permitted (0xa0) or excluded (0xa1) list of a name constraint.
func subtrees(tag byte, bases ...der) der {
	return value(tag, each(bases, func(base der) der { return sequence(base) }))
}

func basic(fields ...der) der        { return critical("2.5.29.19", sequence(fields...)) }
func keyUsage(bits ...byte) der      { return critical("2.5.29.15", value(3, bits)) }
func usages(ids ...der) der          { return optional("2.5.29.37", sequence(ids...)) }
func names(others ...der) der        { return optional("2.5.29.17", sequence(append(others, ip(host))...)) }
func constraints(lists ...der) der   { return critical("2.5.29.30", sequence(lists...)) }
func permit(bases ...der) der        { return constraints(subtrees(0xa0, bases...)) }
func exclude(bases ...der) der       { return constraints(subtrees(0xa1, bases...)) }
func mappings(pairs ...der) der      { return critical("2.5.29.33", sequence(pairs...)) }
func inhibitAny(skipped int) der     { return critical("2.5.29.54", integer(skipped)) }
func policyLimits(fields ...der) der { return critical("2.5.29.36", sequence(fields...)) }
func requirePolicy(skipped int) der  { return policyLimits(implicit(0x80, integer(skipped))) }

func policies(ids ...der) der {
	return optional("2.5.29.32", sequence(each(ids, func(id der) der { return sequence(id) })))
}

// algorithm is a signature algorithm and its identifier.
type algorithm struct {
	id      der
	options crypto.SignerOpts
}

// spec describes a certificate. A zero field has a valid default.
type spec struct {
	version                                          int
	serial, subject, issuerName, notBefore, notAfter der
	key                                              crypto.Signer
	publicKey                                        der
	extensions                                       []der
	algorithm                                        algorithm
	hasBadSignature                                  bool
}

type certificate struct {
	spec
	der der
}

func ecKey(curve elliptic.Curve) crypto.Signer { return must(ecdsa.GenerateKey(curve, rand.Reader)) }

func defaultAlgorithm(key crypto.Signer) algorithm {
	switch key.(type) {
	case *rsa.PrivateKey:
		return algorithm{sequence(oid("1.2.840.113549.1.1.11"), null), crypto.SHA256}
	case ed25519.PrivateKey:
		return algorithm{sequence(oid("1.3.101.112")), crypto.Hash(0)}
	}
	return algorithm{sequence(oid("1.2.840.10045.4.3.2")), crypto.SHA256}
}

func or(given, fallback der) der {
	if given == nil {
		return fallback
	}
	return given
}

// issue returns a certificate that is self-signed if issuer is nil.
func issue(s spec, issuer *certificate) *certificate {
	if s.key == nil {
		s.key = ecKey(elliptic.P256())
	}
	if issuer == nil {
		issuer = &certificate{spec: s}
	}
	if s.algorithm.id == nil {
		s.algorithm = defaultAlgorithm(issuer.key)
	}
	version := map[int]der{0: value(0xa0, integer(2)), 2: value(0xa0, integer(1)), 4: value(0xa0, integer(3))}[s.version]
	var extensions der
	if len(s.extensions) > 0 {
		extensions = value(0xa3, sequence(s.extensions...))
	}
	signed := sequence(version, or(s.serial, integer(7)), s.algorithm.id, sequence(or(s.issuerName, issuer.subject)),
		sequence(or(s.notBefore, days(-9)), or(s.notAfter, days(9))), sequence(s.subject),
		or(s.publicKey, must(x509.MarshalPKIXPublicKey(s.key.Public()))), extensions)
	signature := must(crypto.SignMessage(issuer.key, rand.Reader, signed, s.algorithm.options))
	if s.hasBadSignature {
		signature[len(signature)-1] ^= 1
	}
	return &certificate{s, sequence(signed, s.algorithm.id, value(3, der{0}, signature))}
}
