package service

import (
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

// bytewiseFile delivers its content one byte at a time. An underscore stands for a hole.
type bytewiseFile struct {
	guestfs.Node
	content string
}

func (bytewiseFile) Info() guestfs.Info { return guestfs.Info{Mode: guestfs.Regular} }

func (f bytewiseFile) EachData(fn func(uint64, []byte) error) (err error) {
	for i := 0; i < len(f.content) && err == nil; i++ {
		if f.content[i] != '_' {
			err = fn(uint64(i), []byte{f.content[i]})
		}
	}
	return err
}

func TestTextIsFoundAcrossReadsButNotAcrossHoles(t *testing.T) {
	for _, content := range []string{"", "port", "a popport", "_port_", "po_rt", "por"} {
		if got, err := containsText(bytewiseFile{content: content}, []byte("port"), func() {}); err != nil || got != strings.Contains(content, "port") {
			t.Errorf("in %q: %v, %v", content, got, err)
		}
	}
}

func TestInvalidConditionsAreRefused(t *testing.T) {
	file, query := &adminv1.FileCondition{Path: []byte("/a/b")}, &adminv1.QueryCondition{Engine: "mariadb", Sql: "SELECT 1"}
	for _, r := range []*adminv1.BisectRequest{
		{File: file, Query: query}, {File: file, Script: "s"}, {Query: query, Boot: true}, {File: &adminv1.FileCondition{}},
		{Query: &adminv1.QueryCondition{Engine: "oracle", Sql: "SELECT 1"}},
		{Query: &adminv1.QueryCondition{Engine: "sqlite", Sql: "SELECT 1"}},
		{Query: &adminv1.QueryCondition{Engine: "mariadb", Sql: " ;"}},
		{Query: &adminv1.QueryCondition{Engine: "postgres", Sql: "SELECT 1", Database: "--help"}},
	} {
		if _, err := newCondition(t.Context(), nil, r, nil); err == nil {
			t.Errorf("%v was accepted", r)
		}
	}
}
