package main

import (
	"encoding/xml"
	"slices"
	"strings"
	"testing"
)

func TestAStallShowsInTheCourse(t *testing.T) {
	c, err := parseCourse("1, 2000, 1, 1048576, 0\n499, 2000, 1, 1048576, 0\n1200, 700000000, 1, 1048576, 0\n1500, 1000, 1, 1048576, 0\n")
	if err != nil || !slices.Equal(c.MiBps, []float64{4, 0, 2}) || !slices.Equal(c.P99us, []float64{2, 0, 700000}) {
		t.Fatalf("%+v, %v", c, err)
	}
	r := &results{Subject: product, jobs: []job{{name: "j"}}}
	r.add("j", product, measurement{IOPS: 1, Course: c, Restart: &restart{4096, 2.5}})
	rep := reportOf(r)
	if svg := rep.chart(); strings.Count(svg, "<polyline") != 2 || xml.Unmarshal([]byte(svg), new(struct{})) != nil {
		t.Errorf("chart:\n%s", svg)
	}
	if md := rep.markdown(""); !strings.Contains(md, "| 2.50 s | ≤ 2 s | **missed** |") {
		t.Errorf("report:\n%s", md)
	}
}
