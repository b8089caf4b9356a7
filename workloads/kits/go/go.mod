module fencepost

go 1.27
