// The named cases, each of which changes one thing in a valid chain.

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"slices"
)

var (
	serverAuth, clientAuth   = oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2")
	anyUsage, emailUsage     = oid("2.5.29.37.0"), oid("1.3.6.1.5.5.7.3.4")
	policyA, policyB         = oid("1.3.6.1.4.1.32473.1"), oid("1.3.6.1.4.1.32473.2")
	anyPolicy                = oid("2.5.29.32.0")
	signsCertificates, signs = keyUsage(1, 6), keyUsage(7, 0x80)
	corp                     = dns("corp.test")
)

const unknown = "1.3.6.1.4.1.32473.9"

func with(extensions ...der) spec { return spec{extensions: extensions} }
func ca(extensions ...der) spec   { return with(append(extensions, basic(yes), signsCertificates)...) }
func leaf(extensions ...der) spec { return with(append(extensions, names())...) }

// edited returns s with the extensions of base.
func edited(base, s spec) spec {
	s.extensions = base.extensions
	return s
}

// everywhere applies a change to the root, an intermediate and the leaf in turn.
func everywhere(name string, change spec) {
	apply := func(base spec) spec {
		s := change
		s.extensions = slices.Concat(base.extensions, change.extensions)
		return s
	}
	line(name+"/root", apply(ca()), ca(), leaf())
	line(name+"/intermediate", ca(), apply(ca()), leaf())
	line(name+"/leaf", ca(), ca(), apply(leaf()))
}

func issuers() {
	everywhere("valid", spec{})
	everywhere("expired", spec{notAfter: days(-1)})
	everywhere("not-yet-valid", spec{notBefore: days(1)})
	everywhere("last-second", spec{notBefore: days(0), notAfter: days(0)})
	everywhere("bad-signature", spec{hasBadSignature: true})
	for _, version := range []int{1, 2, 4} {
		everywhere(fmt.Sprintf("v%d-with-extensions", version), spec{version: version})
	}
	for name, s := range map[string]spec{
		"v1":                   {version: 1},
		"v2":                   {version: 2},
		"not-ca":               with(basic(), signsCertificates),
		"no-basic-constraints": with(signsCertificates),
		"no-key-usage":         with(basic(yes)),
		"empty-key-usage":      with(basic(yes), keyUsage(0)),
		"malformed-key-usage":  with(basic(yes), optional("2.5.29.15", null)),
		"no-cert-sign":         with(basic(yes), signs),
		"path-length-0":        with(basic(yes, integer(0))),
		"path-length-1":        with(basic(yes, integer(1))),
		"path-length-negative": with(basic(yes, integer(-1))),
		"path-length-only":     with(basic(integer(0))),
		"malformed-basic":      with(optional("2.5.29.19", null)),
	} {
		line(name+"/root", s, ca(), leaf())
		line(name+"/intermediate", ca(), s, ca(), leaf())
		line(name+"/leaf", ca(), s)
	}
	for _, depth := range []int{8, 9, 99, 100} {
		line(fmt.Sprint("intermediates-", depth), append(slices.Repeat([]spec{ca()}, depth+1), leaf())...)
	}
}

func extensions() {
	for name, extension := range map[string]der{
		"usage-client":              usages(clientAuth),
		"usage-server":              usages(serverAuth),
		"usage-any":                 usages(anyUsage),
		"usage-email":               usages(emailUsage),
		"usage-unknown":             usages(oid(unknown)),
		"usage-empty":               usages(),
		"usage-malformed":           optional("2.5.29.37", null),
		"unknown-extension":         optional(unknown, null),
		"unknown-critical":          critical(unknown, null),
		"critical-flag-1":           sequence(oid(unknown), der{1, 1, 1}, value(4, null)),
		"critical-flag-false":       sequence(oid(unknown), der{1, 1, 0}, value(4, null)),
		"critical-key-id":           critical("2.5.29.14", text(4, "id")),
		"malformed-key-id":          optional("2.5.29.14", null),
		"malformed-policy-limits":   optional("2.5.29.36", null),
		"malformed-mappings":        optional("2.5.29.33", null),
		"malformed-inhibit-any":     optional("2.5.29.54", null),
		"malformed-name-constraint": optional("2.5.29.30", null),
		"repeated-extension":        slices.Concat(optional(unknown, null), optional(unknown, null)),
	} {
		everywhere(name, with(extension))
	}
	for name, other := range map[string]der{
		"underscore": dns("a_b.test"), "not-ascii": dns("bücher.test"), "address-as-dns": dns(host), "empty": dns(""),
		"short-address": text(0x87, "12345"), "other-name": otherName("a@corp.test"), "bad-uri": uri("http://a b/"),
	} {
		line("san-"+name, ca(), with(names(other)))
	}
	line("san-malformed", ca(), with(optional("2.5.29.17", null)))
	line("san-other-host", ca(), with(optional("2.5.29.17", sequence(ip("127.0.0.2"), dns(host)))))
	line("san-mapped-host", ca(), with(optional("2.5.29.17", sequence(ip("::ffff:"+host)))))
}

func algorithms() {
	signedBy := func(name string, key crypto.Signer, id der, options crypto.SignerOpts) {
		line(name, edited(ca(), spec{key: key}), edited(leaf(), spec{algorithm: algorithm{id, options}}))
	}
	rsaKey, p256 := must(rsa.GenerateKey(rand.Reader, 2048)), ecKey(elliptic.P256())
	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	for _, digest := range []struct {
		hash       crypto.Hash
		rsa, ecdsa string
	}{{crypto.SHA1, "5", "1"}, {crypto.SHA256, "11", "3.2"}, {crypto.SHA384, "12", "3.3"}, {crypto.SHA512, "13", "3.4"}} {
		for form, parameter := range map[string]der{"absent": nil, "null": null} {
			name := fmt.Sprintf("%s-%s", digest.hash, form)
			signedBy("rsa-"+name, rsaKey, sequence(oid("1.2.840.113549.1.1."+digest.rsa), parameter), digest.hash)
			for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
				id := sequence(oid("1.2.840.10045.4."+digest.ecdsa), parameter)
				signedBy(curve.Params().Name+"-"+name, ecKey(curve), id, digest.hash)
			}
		}
	}
	for index, hash := range []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512} {
		for form, parameter := range map[string]der{"absent": nil, "null": null} {
			for _, salt := range []int{hash.Size(), 20} {
				digest := sequence(oid(fmt.Sprint("2.16.840.1.101.3.4.2.", index+1)), parameter)
				mask := sequence(oid("1.2.840.113549.1.1.8"), digest)
				id := sequence(oid("1.2.840.113549.1.1.10"), sequence(value(0xa0, digest), value(0xa1, mask), value(0xa2, integer(salt))))
				signedBy(fmt.Sprintf("pss-%s-%s-%d", hash, form, salt), rsaKey, id, &rsa.PSSOptions{Hash: hash, SaltLength: salt})
			}
		}
	}
	signedBy("ed25519", edKey, nil, nil)
	signedBy("ed25519-null", edKey, sequence(oid("1.3.101.112"), null), crypto.Hash(0))
	signedBy("ecdsa-named-as-rsa", p256, defaultAlgorithm(rsaKey).id, crypto.SHA256)
	signedBy("ecdsa-with-parameter", p256, sequence(oid("1.2.840.10045.4.3.2"), oid("1.2.840.10045.3.1.7")), crypto.SHA256)
	everywhere("rsa-1024", spec{key: must(rsa.GenerateKey(rand.Reader, 1024))})
	everywhere("p-224", spec{key: ecKey(elliptic.P224())})
	line("sha1-root", edited(ca(), spec{algorithm: algorithm{sequence(oid("1.2.840.10045.4.1")), crypto.SHA1}}), leaf())

	point := must(p256.Public().(*ecdsa.PublicKey).Bytes())
	compressed := value(3, der{0, 2 + point[64]&1}, point[1:33])
	publicKey := sequence(sequence(oid("1.2.840.10045.2.1"), oid("1.2.840.10045.3.1.7")), compressed)
	everywhere("compressed-key", spec{key: p256, publicKey: publicKey})
}

func encodings() {
	for name, s := range map[string]spec{
		"serial-zero":          {serial: integer(0)},
		"serial-negative":      {serial: integer(-7)},
		"serial-padded":        {serial: value(2, der{0, 0, 7})},
		"serial-long":          {serial: text(2, "a serial of more than twenty bytes")},
		"year-1":               {notBefore: text(24, "00010101000000Z")},
		"year-1950":            {notBefore: text(23, "500101000000Z")},
		"year-9999":            {notAfter: text(24, "99991231235959Z")},
		"time-without-seconds": {notBefore: text(23, "2001010000Z")},
		"time-with-offset":     {notBefore: text(23, "200101000000+0100")},
		"expired-with-offset":  {notAfter: text(23, now.Add(6*3600e9).Format("060102150405")+"+1200")},
		"subject-empty":        {subject: der{}},
		"subject-t61":          {subject: attribute("2.5.4.3", text(20, "a_\xe9"))},
		"subject-bmp":          {subject: attribute("2.5.4.3", text(30, "\x00a"))},
		"subject-underscore":   {subject: attribute("2.5.4.3", text(19, "a_b"))},
		"subject-bad-utf8":     {subject: commonName("a\xffb")},
	} {
		everywhere(name, s)
	}
	line("issuer-of-other-string-type", ca(), edited(leaf(), spec{issuerName: attribute("2.5.4.3", text(19, "level 0"))}))
}

func nameConstraints() {
	for name, pair := range map[string][2]der{
		"dns-inside":           {corp, dns("A.CORP.test")},
		"dns-outside":          {corp, dns("notcorp.test")},
		"dns-trailing-dot":     {corp, dns("a.corp.test.")},
		"dns-space":            {corp, dns("a b.corp.test")},
		"dns-underscore":       {corp, dns("_etcd._tcp.corp.test")},
		"dns-wildcard":         {corp, dns("*.corp.test")},
		"dns-two-wildcards":    {corp, dns("*.*.corp.test")},
		"dns-partial-wildcard": {corp, dns("etcd-*.corp.test")},
		"dns-wider-wildcard":   {dns("a.corp.test"), dns("*.corp.test")},
		"dns-colons":           {corp, dns("system:node:a")},
		"dns-empty-name":       {corp, dns("")},
		"dns-empty-base":       {dns(""), dns("a.test")},
		"dns-wildcard-base":    {dns("*.corp.test"), dns("a.corp.test")},
		"dns-subdomains":       {dns(".corp.test"), corp},
		"dns-malformed-base":   {dns("corp..test"), ip(host)},
		"ip-inside":            {network("127.0.0.0/8"), ip("127.0.0.2")},
		"ip-outside":           {network("10.0.0.0/8"), ip("127.0.0.2")},
		"ip-other-family":      {network("::/0"), ip("127.0.0.2")},
		"ip-mapped":            {network("10.0.0.0/8"), ip("::ffff:10.0.0.1")},
		"ip-malformed-mask":    {value(0x87, der{10, 0, 0, 0, 255, 0, 255, 0}), corp},
		"email-inside":         {email("corp.test"), email("a@b.corp.test")},
		"email-outside":        {email("corp.test"), email("a@other.test")},
		"email-mailbox":        {email("a@corp.test"), email("a@CORP.test")},
		"email-quoted":         {email("corp.test"), email(`"a"@corp.test`)},
		"uri-inside":           {uri("corp.test"), uri("spiffe://corp.test/db")},
		"uri-outside":          {uri("corp.test"), uri("spiffe://other.test/db")},
		"uri-address":          {uri("corp.test"), uri("https://10.0.0.1")},
		"unconstrained-urn":    {corp, uri("urn:uuid:1")},
		"unconstrained-dns":    {email("corp.test"), dns("a.test.")},
		"other-name-unused":    {otherName("@corp.test"), corp},
	} {
		line(name+"/permitted", ca(), ca(permit(pair[0])), with(names(pair[1])))
		line(name+"/excluded", ca(exclude(pair[0])), ca(), with(names(pair[1])))
	}
	lax := func(base der) der { return optional("2.5.29.30", sequence(subtrees(0xa0, base))) }
	inCorp := edited(leaf(), spec{subject: slices.Concat(organization("Corp"), commonName("app"))})
	line("directory-inside", ca(), ca(lax(directory(organization("Corp")))), inCorp)
	line("directory-inside-critical", ca(), ca(permit(directory(organization("Corp")))), inCorp)
	line("directory-outside", ca(), ca(lax(directory(organization("Other")))), inCorp)
	line("directory-outside-critical", ca(), ca(permit(directory(organization("Other")))), inCorp)
	line("other-name-constrained", ca(), ca(lax(otherName("@corp.test"))), with(names(otherName("a@corp.test"))))
	for name, lists := range map[string]der{
		"constraints-empty":      nil,
		"constraints-empty-list": slices.Concat(subtrees(0xa0), subtrees(0xa1, dns("other.test"))),
		"constraints-minimum-0":  value(0xa0, sequence(corp, implicit(0x80, integer(0)))),
		"constraints-maximum":    value(0xa0, sequence(corp, implicit(0x81, integer(0)))),
	} {
		line(name, ca(), ca(constraints(lists)), with(names(dns("a.corp.test"))))
	}
	line("constrained-intermediate", ca(permit(corp)), ca(names(dns("other.test"))), leaf())
	line("unconstrained-common-name", ca(permit(corp)), edited(leaf(), spec{subject: commonName("other.test")}))
}

func policyCases() {
	aToB := mappings(sequence(policyA, policyB))
	for name, issuer := range map[string]spec{
		"policy-required":        ca(policies(policyA), requirePolicy(0)),
		"policy-required-in-1":   ca(policies(policyA), requirePolicy(1)),
		"policy-required-in-2":   ca(policies(policyA), requirePolicy(2)),
		"policy-required-later":  ca(requirePolicy(200)),
		"policy-any":             ca(policies(anyPolicy), requirePolicy(0)),
		"policy-any-inhibited":   ca(policies(anyPolicy), requirePolicy(0), inhibitAny(0)),
		"policy-mapped":          ca(policies(policyA), requirePolicy(0), aToB),
		"policy-mapped-from-any": ca(policies(policyA), mappings(sequence(anyPolicy, policyB))),
	} {
		for kind, s := range map[string]spec{
			"none": leaf(), "a": leaf(policies(policyA)), "b": leaf(policies(policyB)), "any": leaf(policies(anyPolicy)),
		} {
			line(name+"/"+kind, ca(), issuer, s)
		}
		line(name+"/root", issuer, leaf())
	}
}

func paths() {
	named := func(name string, s spec, issuer *certificate) *certificate {
		s.subject = commonName(name)
		return issue(s, issuer)
	}
	trust := func(roots ...*certificate) []*certificate { return roots }
	root := named("root", ca(), nil)
	upper := named("upper", ca(), root)
	lower := named("lower", ca(), upper)
	app := named("app", leaf(), lower)
	report("unordered", trust(root), app, root, upper, lower)
	report("gap", trust(root), app, lower)
	report("junk-after-chain", trust(root), app, lower, upper, &certificate{der: sequence(null)})
	report("trusted-intermediate", trust(lower), app)
	report("trusted-leaf", trust(app), app)
	report("issued-by-trusted-leaf", trust(app), named("other", leaf(), app), app)

	impostor := named("root", ca(), nil)
	report("two-roots-of-one-name", trust(impostor, root), app, lower, upper)
	report("own-root-of-that-name", trust(impostor), app, lower, upper, root)
	expired := named("old", edited(ca(), spec{notAfter: days(-1)}), nil)
	crossSigned := named("upper", edited(ca(), spec{key: upper.key}), expired)
	report("cross-signed", trust(expired, root), app, lower, crossSigned, upper)
	report("cross-signed-only", trust(expired, root), app, lower, crossSigned)
	report("root-reissued-as-leaf", trust(root), named("root", edited(ca(), spec{key: root.key}), nil))
}
