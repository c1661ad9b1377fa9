// Package policy decides who may do what: from the rules of a policy file and a
// principal, without a clock, a request or the network.
//
// Parse reads the rules. Rules.Grants picks those that concern a principal, once for
// each credential. Grants.Decide then answers for each request.
//
// Names are those that package access passes to a Policy: decoded, and compared byte by
// byte. Names of streams have no empty segments and no dots as segments, so a prefix of
// whole segments is a tree that no other spelling of a name leaves or enters.
package policy
