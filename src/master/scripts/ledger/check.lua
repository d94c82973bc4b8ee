return get()
