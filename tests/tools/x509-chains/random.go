// Random chains combine the features on which Kvorum and Go must agree.

package main

import (
	"math/rand/v2"
	"slices"
)

func randomChain(name string, random *rand.Rand) {
	// Each chain varies one group of features, because a mix of all would hardly ever be valid.
	features := []func(*rand.Rand, bool) []der{randomNames, randomPolicies, randomUsages}[random.IntN(3)]
	specs := make([]spec, 2+random.IntN(4))
	for depth := range specs {
		isLeaf := depth == len(specs)-1
		extensions := features(random, isLeaf)
		if !isLeaf {
			extensions = append(extensions, basic(yes, sometimes(random, 8, integer(random.IntN(4)))))
		}
		specs[depth] = with(slices.DeleteFunc(extensions, func(extension der) bool { return extension == nil })...)
		// A self-issued certificate does not count towards the policy limits.
		specs[depth].subject = sometimes(random, 3, commonName("same"))
	}
	line(name, specs...)
}

// sometimes returns item once in n times, and otherwise nil.
func sometimes(random *rand.Rand, n int, item der) der {
	if random.IntN(n) == 0 {
		return item
	}
	return nil
}

// some returns between 1 and most of the items.
func some(random *rand.Rand, most int, items ...der) []der {
	random.Shuffle(len(items), func(a, b int) { items[a], items[b] = items[b], items[a] })
	return items[:1+random.IntN(most)]
}

func randomNames(random *rand.Rand, isLeaf bool) []der {
	own := names(some(random, 2, corp, dns("a.corp.test"), dns("b.A.corp.test"), dns("*.corp.test"), dns("*.a.corp.test"),
		dns("etcd-*.corp.test"), dns("*x.corp.test"), dns("other.test"), ip("10.1.0.1"), ip("::1"),
		email("a@corp.test"), email("b@a.corp.test"), uri("spiffe://a.corp.test/db"), uri("https://other.test:1"))...)
	if isLeaf {
		return []der{own}
	}
	bases := func() []der {
		return some(random, 3, corp, dns(".corp.test"), dns("a.corp.test"), dns("test"), network("127.0.0.0/8"),
			network("10.0.0.0/15"), network("::/0"), email("corp.test"), email("a@corp.test"), uri(".corp.test"))
	}
	permitted, excluded := subtrees(0xa0, bases()...), subtrees(0xa1, bases()...)
	lists := some(random, 2, permitted, excluded)
	slices.SortFunc(lists, slices.Compare)
	return []der{sometimes(random, 2, constraints(lists...)), sometimes(random, 5, own)}
}

func randomPolicies(random *rand.Rand, _ bool) []der {
	policyC := oid("1.3.6.1.4.1.32473.3")
	listed := policies(some(random, 2, policyA, policyB, policyC, anyPolicy)...)
	if random.IntN(10) == 0 {
		listed = nil
	}
	require, inhibit := implicit(0x80, integer(random.IntN(3))), implicit(0x81, integer(random.IntN(2)))
	pairs := some(random, 2, sequence(policyA, policyB), sequence(policyA, policyC), sequence(policyB, policyA))
	return []der{
		names(), listed,
		policyLimits(sometimes(random, 2, require), sometimes(random, 4, inhibit)),
		sometimes(random, 3, mappings(pairs...)),
		sometimes(random, 4, inhibitAny(random.IntN(3))),
	}
}

func randomUsages(random *rand.Rand, _ bool) []der {
	return []der{
		names(),
		sometimes(random, 2, usages(some(random, 3, serverAuth, clientAuth, anyUsage, emailUsage)...)),
		sometimes(random, 3, some(random, 1, signsCertificates, signs, keyUsage(0))[0]),
	}
}
