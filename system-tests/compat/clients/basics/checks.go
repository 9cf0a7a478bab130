// Shared by the Go programs, which take the arguments ADDRESS TOPIC.
package main

import (
	"fmt"
	"log"
	"os"
	"slices"
)

var address, topic = os.Args[1], os.Args[2]

func succeed(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	succeed(err)
	return value
}

func check[T comparable](expected, actual T) {
	if expected != actual {
		log.Panicf("expected %v, but got %v", expected, actual)
	}
}

func checkValues(expected, actual []string) {
	check(fmt.Sprint(slices.Sorted(slices.Values(expected))), fmt.Sprint(slices.Sorted(slices.Values(actual))))
}

func values(prefix string) (values []string) {
	for index := range 30 {
		values = append(values, fmt.Sprintf("%s-%d", prefix, index))
	}
	return values
}
