package service

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAskEachKeepsTheOrderAndTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := askEach([]int{3, 1, 2, 1}, 2, func(seconds int) int {
			time.Sleep(time.Duration(seconds) * time.Second)
			return -seconds
		})
		if took := time.Since(began); !slices.Equal(got, []int{-3, -1, -2, -1}) || took != 4*time.Second {
			t.Errorf("got %v after %s", got, took)
		}
	})
}
