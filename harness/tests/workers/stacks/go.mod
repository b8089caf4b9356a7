module stacks

go 1.27

require fencepost v0.0.0

replace fencepost => ../../../../workloads/kits/go
