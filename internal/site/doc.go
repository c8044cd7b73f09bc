// Package site holds the definitions that all parts of a site share: configuration, calls, documents,
// health codes and states.
package site
